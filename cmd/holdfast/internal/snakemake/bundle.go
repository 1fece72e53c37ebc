package snakemake

import (
	"archive/tar"
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
)

const (
	// Larger inputs are uploaded by themselves, so that jobs can share them. Larger
	// files are not taken for sources.
	maxBundledBytes = 1 << 20
	maxSeparate     = 256 // inputs; a spec has 64 KiB

	maxListed = 20_000 // files of the workflow's directory; each takes an inode of the task

	// missingDir is where the links for files without content lead.
	missingDir = "not-an-input-of-this-job"

	// waitListSuffix names a file beside the script that lists many inputs.
	waitListSuffix = ".waitforfilesfile.txt"
)

var (
	// Code is a source wherever it is.
	codeExtensions = []string{".smk", ".snakefile", ".rules", ".py", ".r", ".rmd", ".sh", ".pl", ".jl", ".rs", ".ipynb"}
	// Settings and sample sheets look like results, so their place counts too.
	settingExtensions = []string{".yaml", ".yml", ".json", ".toml", ".tsv", ".csv", ".txt"}
	settingDirs       = []string{"config", "workflow", "envs", "schemas"}
)

// bundle is the picture of the workflow's directory that a task gets.
type bundle struct {
	job     *Job
	content map[string]bool // by name: whether the file is sent, or only listed
	dirs    []string

	elsewhere []string // names that other inputs or the outputs take
	ignored   func(name string, isDir bool) bool
	truncated bool
}

// writeBundle writes the job script, the sources, the small inputs and the names of other
// files as a tar. It returns the inputs that it left out.
func (j *Job) writeBundle(w io.Writer, inputs []string, spec *client.TaskSpec, warn func(string)) (separate []client.Input, err error) {
	b := &bundle{job: j, content: map[string]bool{}, elsewhere: slices.Clone(spec.Outputs)}
	if b.ignored, err = client.Ignored(j.dir); err != nil {
		return nil, err
	}
	var given []string
	for _, in := range spec.Inputs {
		given = append(given, path.Clean(cmp.Or(in.Name, filepath.Base(in.Path))))
	}
	for _, name := range inputs { // sorted, so a directory comes before its files
		info, err := os.Stat(b.file(name))
		switch {
		case err != nil:
			return nil, fmt.Errorf("input of rule %s: %w", spec.Name, err)
		case withinAny(name, given):
		case info.IsDir() || info.Size() > maxBundledBytes && len(separate) < maxSeparate:
			separate = append(separate, client.Input{Path: b.file(name), Name: name, FollowLinks: true})
			given = append(given, name)
		default:
			b.content[name] = true
		}
	}
	b.elsewhere = append(b.elsewhere, given...)
	b.list()
	if b.truncated {
		warn(fmt.Sprintf("the job sees only %d files of the workflow's directory, so a glob in the Snakefile may find less: list what it need not see in %s", maxListed, client.IgnoreFile))
	}
	return separate, b.write(w)
}

func (b *bundle) file(name string) string { return filepath.Join(b.job.dir, filepath.FromSlash(name)) }

// list walks the directory level by level, so that the limit spares the sources. It
// follows links, and skips what it cannot read: other jobs change the tree meanwhile.
func (b *bundle) list() {
	type directory struct {
		name      string
		ancestors []fs.FileInfo
	}
	top, _ := os.Stat(b.job.dir)
	for queue := []directory{{".", []fs.FileInfo{top}}}; len(queue) > 0; queue = queue[1:] {
		parent := queue[0]
		entries, _ := os.ReadDir(b.file(parent.name))
		for _, entry := range entries {
			name := path.Join(parent.name, entry.Name())
			if strings.HasPrefix(entry.Name(), ".") || !blob.ValidName(name) || b.content[name] || withinAny(name, b.elsewhere) {
				continue
			}
			info, err := os.Stat(b.file(name))
			if err != nil || b.ignored(name, info.IsDir()) {
				continue
			}
			source := b.isSource(name, info)
			if !source && len(b.content)+len(b.dirs) >= maxListed {
				b.truncated = true
				continue
			}
			if !info.IsDir() {
				b.content[name] = source
			} else if !slices.ContainsFunc(parent.ancestors, func(a fs.FileInfo) bool { return os.SameFile(a, info) }) {
				b.dirs = append(b.dirs, name)
				queue = append(queue, directory{name, append(slices.Clip(parent.ancestors), info)})
			}
		}
	}
}

func (b *bundle) isSource(name string, info fs.FileInfo) bool {
	if !info.Mode().IsRegular() || info.Size() > maxBundledBytes {
		return false
	}
	extension := strings.ToLower(path.Ext(name))
	if slices.Contains(codeExtensions, extension) || strings.EqualFold(path.Base(name), "Snakefile") {
		return true
	}
	if top, _, nested := strings.Cut(name, "/"); slices.Contains(settingExtensions, extension) && (!nested || slices.Contains(settingDirs, top)) {
		return true
	}
	return strings.Contains(b.job.script, "'"+b.file(name)+"'") // as after --snakefile and --configfiles
}

func (b *bundle) write(w io.Writer) error {
	buffered := bufio.NewWriter(w)
	archive := tar.NewWriter(buffered)
	texts := map[string]string{b.job.path: b.job.taskScript()}
	if list, err := os.ReadFile(b.file(b.job.path + waitListSuffix)); err == nil {
		texts[b.job.path+waitListSuffix] = b.job.relocate(string(list))
	}
	for _, name := range b.dirs {
		if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o755}); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(b.content)) {
		if err := b.writeEntry(archive, name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if err := archive.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(texts[name]))}); err != nil {
			return err
		}
		if _, err := io.WriteString(archive, texts[name]); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), buffered.Flush())
}

func (b *bundle) writeEntry(archive *tar.Writer, name string) error {
	if !b.content[name] {
		return archive.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: missingDir + "/" + path.Base(name)})
	}
	info, err := os.Stat(b.file(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a temporary file of another job; Snakemake notices a missing input
	}
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return errors.New("not a regular file")
	}
	f, err := os.Open(b.file(name))
	if err != nil {
		return err
	}
	defer f.Close()
	if err := archive.WriteHeader(&tar.Header{Name: name, Mode: int64(info.Mode().Perm()), Size: info.Size(), ModTime: info.ModTime()}); err != nil {
		return err
	}
	_, err = io.CopyN(archive, f, info.Size())
	return err
}
