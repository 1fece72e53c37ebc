package client

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"holdfast/client/blob"
	"holdfast/internal/private"
	"holdfast/internal/safetar"
)

// IgnoreFile, at the top of an input directory, lists what is not uploaded. It has
// the syntax of .dockerignore. An upload refuses a well-known store of credentials, such as
// id_rsa, unless the file has a line such as "id_rsa" or "!id_rsa" for it, or git tracks it
// unchanged. See also UploadOptions.ForTasks.
const IgnoreFile = ".holdfastignore"

// FailedDir is where the CLI puts the outputs of failed tasks. An upload leaves out every directory of that name.
const FailedDir = ".holdfast-failed"

// Input is a file or directory in a task's working directory. It has exactly one of
// Path, URL, Blob and Task.
type Input struct {
	Name    string `json:"name,omitempty" doc:"Path in the working directory, of up to 1,024 bytes; default the last element of path or url, or else the directory itself"`
	Path    string `json:"path,omitempty" doc:"A local file or directory, relative to the spec file, which the CLI or SDK uploads and replaces with blob"`
	Blob    string `json:"blob,omitempty" doc:"Digest of an uploaded blob"`
	Task    string `json:"task,omitempty" doc:"ID of a finished task in the same namespace whose outputs to use"`
	Archive bool   `json:"archive,omitempty" doc:"The content is an uncompressed tar of up to 1,000,000 entries to extract"`
	Mode    string `json:"mode,omitempty" doc:"Octal permissions of a single file; default that of path, or 644"`
	ModTime string `json:"mod_time,omitempty" doc:"Modification time of a single file, in RFC 3339; default that of path, or else the start of the task"`

	URL     string `json:"url,omitempty" doc:"An s3:// or https:// URL, which the task's node downloads; an s3:// URL that ends with / is a directory. #sha256=DIGEST at its end is verified"`
	Version string `json:"version,omitempty" doc:"With url: the version that it must have, as a submitted task shows it; default the current one"`

	FollowLinks bool `json:"follow_links,omitempty" doc:"With path, upload the targets of links that lead out of the directory"`

	// Declared marks a Path that a workflow has declared as a whole, so that credentials in it
	// need no line in IgnoreFile. A .env at its top is still left out, unless git has it.
	Declared bool `json:"-"`

	Part BlobPart `json:"part,omitzero" doc:"Only for an array's item: its content is this part of blob, which holds many small files"`
}

// UploadOptions configure UploadInputs.
type UploadOptions struct {
	Dir      string      // relative paths start here; default the current directory
	Stdin    blob.Source // optional standard input for the specs, of any size
	Progress TransferProgress
	// Warn, if set, is told of files that look private, and of entries without content, such
	// as sockets, which are skipped. Otherwise such an entry is an error.
	Warn func(message string)
	// CheckFit refuses inputs that a task could not hold, with ErrInputsDoNotFit, before
	// they are sent. Leave it unset for a workspace, whose limits differ.
	CheckFit bool
	// ForTasks says that the inputs go to tasks, and to no workspace, whose saves and templates would pass
	// them on. A project's files such as .env then need no line in IgnoreFile, if the cluster keeps inputs
	// private. UploadJobInputs implies it.
	ForTasks bool
	// StdinBytes is the size of Stdin, if it is known. Too much is then refused before it is read.
	StdinBytes int64
	// StdinStream is Stdin for what can be read only once. It needs a temporary file.
	StdinStream io.Reader
	// WithholdStdin sets TaskSpec.StdinWithheld, if the cluster has the feature level for that.
	WithholdStdin bool
}

// DefaultName returns the name of an input that has a Path and no Name.
func (in Input) DefaultName() string {
	if name := filepath.Base(in.Path); name != ".." {
		return name
	}
	return "."
}

// localInput is localSource for a workspace's files, which can have no link that leads out of them.
func localInput(in Input, local string) (Input, blob.Source, error) {
	return localSource(in, local, directoryRules{})
}

// directoryRules say what to do with the unusual entries of a directory.
type directoryRules struct {
	warn     func(string) // see UploadOptions
	anyNames bool         // the receiver takes names that are not portable
	// found, if set, collects what depends on the task. Links that lead out are then kept.
	found *findings
	// staysPrivate, if set, is asked whether a program's .env may be included.
	staysPrivate func() (bool, error)
}

// localSource returns an input with its defaults but without Path, and its content.
func localSource(in Input, local string, rules directoryRules) (Input, blob.Source, error) {
	follow := in.FollowLinks
	in.FollowLinks, in.Declared = false, false
	info, err := os.Stat(local)
	if err == nil && !info.IsDir() && !in.Archive && strings.HasSuffix(in.Name, "/") { // as in cp
		in.Name += filepath.Base(in.Path)
	}
	unnamed := in.Name == ""
	in.Name, in.Path = path.Clean(cmp.Or(in.Name, in.DefaultName())), ""
	switch {
	case err != nil:
		return in, nil, err
	case in.Blob != "" || in.Task != "" || in.URL != "":
		return in, nil, errors.New("path cannot be combined with url, blob or task")
	case unnamed && !blob.ValidName(in.Name):
		return in, nil, fmt.Errorf("it cannot be called %q in the working directory: give it a name, as in --input PATH:NAME", in.Name)
	case !blob.ValidName(in.Name):
		return in, nil, fmt.Errorf("its name %q must be a relative path inside the working directory", in.Name)
	case info.IsDir():
		in.Archive = true
		return in, func(w io.Writer) error {
			err := packDirectory(w, local, follow, rules)
			if rules.warn != nil {
				rules.warn = func(string) {} // an upload reads its source twice
			}
			if rules.found != nil {
				rules.found = new(findings)
			}
			return err
		}, nil
	case !info.Mode().IsRegular():
		return in, nil, errors.New("not a regular file or directory")
	case !in.Archive:
		in.Mode = cmp.Or(in.Mode, fmt.Sprintf("%o", info.Mode().Perm()))
		in.ModTime = cmp.Or(in.ModTime, info.ModTime().UTC().Format(time.RFC3339Nano))
	}
	return in, blob.File(local), nil
}

// absolutePath is filepath.Abs, but leaves the current directory as the kernel does, also if $PWD leads through a link.
func absolutePath(name string) (string, error) {
	if !strings.HasPrefix(filepath.Clean(name), "..") {
		return filepath.Abs(name)
	}
	dir, err := os.Getwd()
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	return filepath.Join(dir, name), err
}

func packDirectory(w io.Writer, dir string, follow bool, rules directoryRules) error {
	list, err := readIgnoreFile(dir)
	if err != nil {
		return err
	}
	if rules.found != nil {
		if err := list.includeDotenv(dir, private.Local(dir, true), rules.staysPrivate); err != nil {
			return err
		}
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	abs, err := absolutePath(dir)
	if err != nil {
		return err
	}
	real, _ := filepath.EvalSymlinks(abs)
	tree := private.Local(abs, follow)
	var skipped, refused blob.Skipped
	o := blob.PackOptions{Times: true, FollowLinks: follow, AnyName: true, Dirs: []string{abs, cmp.Or(real, abs)}, Unsafe: refused.Add}
	o.Ignore = func(name string, isDir bool) bool {
		if isDir && path.Base(name) == FailedDir {
			return true
		}
		if rules.found != nil && !isDir {
			rules.found.noteFile(abs, name, follow, tree, list)
		}
		if isIgnored := list.ignores(name, isDir); isIgnored || rules.anyNames || blob.ValidName(name) {
			return isIgnored
		}
		refused.Add(safetar.Refuse(name, "a name must be UTF-8 of up to %d bytes, without backslashes or control characters", safetar.MaxPortableNameBytes))
		return true
	}
	o.Lost = func(err error) {
		entry, ok := errors.AsType[*safetar.EntryError](err)
		if ok && list.ignores(entry.Name, false) {
			return // it was opened only to look for exceptions
		}
		refused.Add(err)
	}
	if rules.warn != nil {
		o.Unsafe = skipped.Add
	}
	if rules.found != nil {
		o.OuterLink = func(name, target string) { rules.found.noteLink(abs, name, target) }
	}
	if err := blob.Pack(root, o)(w); err != nil {
		return err
	}
	if refused.Count > 0 {
		return fmt.Errorf("input %q: %w: cannot upload %s; to leave that out, list it in %s", dir, blob.ErrUnsafe, refused.Names(), filepath.Join(dir, IgnoreFile))
	}
	if skipped.Count > 0 {
		rules.warn(fmt.Sprintf("input %q: %s; list what the task does not need in %s", dir, &skipped, IgnoreFile))
	}
	return nil
}
