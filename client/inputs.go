package client

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"holdfast/client/blob"
	"holdfast/client/safetar"
	"holdfast/client/textfile"
)

// IgnoreFile, at the top of an input directory, lists what is not uploaded. It has
// the syntax of .dockerignore. A .env beside it, which may hold the user's token, is
// left out unless the file has the line "!.env".
const IgnoreFile = ".holdfastignore"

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

	Part BlobPart `json:"part,omitzero" doc:"Only for an array's item: its content is this part of blob, which holds many small files"`
}

// UploadOptions configure UploadInputs.
type UploadOptions struct {
	Dir      string      // relative paths start here; default the current directory
	Stdin    blob.Source // optional standard input for the specs, of any size
	Progress TransferProgress
	// Warn, if set, is told of links that lead out of a directory, which are kept, and of
	// entries that cannot be uploaded, which are skipped. Otherwise both are errors.
	Warn func(message string)
	// CheckFit refuses inputs that a task could not hold, with ErrInputsDoNotFit, before
	// they are sent. Leave it unset for a workspace, whose limits differ.
	CheckFit bool
	// StdinBytes is the size of Stdin, if it is known. Too much is then refused before it is read.
	StdinBytes int64
}

// localInput is localSource for a caller that wants errors instead of warnings.
func localInput(in Input, local string) (Input, blob.Source, error) {
	return localSource(in, local, directoryRules{anyNames: func() (bool, error) { return false, nil }})
}

// directoryRules say what to do with the unusual entries of a directory.
type directoryRules struct {
	warn func(string) // see UploadOptions
	// anyNames reports whether the receiver takes names that are not portable. It is only called for such a name.
	anyNames func() (bool, error)
}

// localSource returns an input with its defaults but without Path, and its content.
func localSource(in Input, local string, rules directoryRules) (Input, blob.Source, error) {
	follow := in.FollowLinks
	in.FollowLinks = false
	info, err := os.Stat(local)
	if err == nil && !info.IsDir() && !in.Archive && strings.HasSuffix(in.Name, "/") { // as in cp
		in.Name += filepath.Base(in.Path)
	}
	unnamed := in.Name == ""
	in.Name, in.Path = path.Clean(cmp.Or(in.Name, filepath.Base(in.Path))), ""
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

func packDirectory(w io.Writer, dir string, follow bool, rules directoryRules) error {
	warn := rules.warn
	ignored, err := readIgnoreFile(filepath.Join(dir, IgnoreFile))
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	var skipped blob.Skipped
	var nameErr error
	leaveOut := func(name string, dir bool) bool {
		if isIgnored := ignored(name, dir); isIgnored || blob.ValidName(name) {
			return isIgnored
		}
		accepted, err := rules.anyNames()
		if accepted {
			return false
		}
		refusal := safetar.Refuse(name, "a name must be UTF-8 of up to %d bytes, without backslashes or control characters", safetar.MaxPortableNameBytes)
		skipped.Add(refusal)
		if warn == nil {
			err = cmp.Or(err, refusal)
		}
		nameErr = cmp.Or(nameErr, err)
		return true
	}
	o := blob.PackOptions{Ignore: leaveOut, Times: true, FollowLinks: follow, AnyName: true}
	if abs, err := filepath.Abs(dir); err == nil {
		real, _ := filepath.EvalSymlinks(abs)
		o.Dirs = []string{abs, cmp.Or(real, abs)}
	}
	var outer []string
	if warn != nil {
		o.Unsafe, o.OuterLink = skipped.Add, func(name, target string) { outer = append(outer, fmt.Sprintf("%.200q to %.200q", name, target)) }
	}
	err = blob.Pack(root, o)(w)
	err = cmp.Or(nameErr, err)
	if errors.Is(err, blob.ErrUnsafe) {
		return fmt.Errorf("input %q: %w; to leave it out, list it in %s", dir, err, filepath.Join(dir, IgnoreFile))
	}
	if skipped.Count > 0 && err == nil {
		warn(fmt.Sprintf("input %q: %s; list what the task does not need in %s", dir, &skipped, IgnoreFile))
	}
	if len(outer) > 0 {
		warn(fmt.Sprintf("input %q: links that lead out of it are sent without their targets (%d, such as %s): to send those, use --follow-links (follow_links)", dir, len(outer), outer[0]))
	}
	return err
}

func readIgnoreFile(file string) (func(name string, dir bool) bool, error) {
	text, err := textfile.ReadFile(file, 1<<20)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	patterns, readErr := ignorefile.ReadAll(bytes.NewReader(text))
	matcher, err := patternmatcher.New(append([]string{".env"}, patterns...))
	if err = cmp.Or(readErr, err); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for _, p := range matcher.Patterns() { // the matcher compiles them only on use
		if _, err := patternmatcher.MatchesOrParentMatches("x", []string{p.String()}); err != nil {
			return nil, fmt.Errorf("%s: pattern %q: %w", file, p, err)
		}
	}
	return func(name string, dir bool) bool {
		for _, p := range matcher.Patterns() {
			// An exception may match something below an ignored directory.
			pattern := filepath.ToSlash(p.String())
			if dir && p.Exclusion() && (strings.HasPrefix(pattern, name+"/") || strings.ContainsAny(path.Dir(pattern), "*?[")) {
				return false
			}
		}
		match, _ := matcher.MatchesOrParentMatches(name)
		return match
	}, nil
}
