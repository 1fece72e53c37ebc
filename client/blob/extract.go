package blob

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
)

const (
	maxEntries   = 1_000_000
	maxNameBytes = 1024 // the shortest PATH_MAX of the supported systems
	copyBytes    = 256 << 10
)

// ErrUnsafe is wrapped by the errors for entries that are not allowed in an archive.
var ErrUnsafe = errors.New("unsafe entry")

// ErrDoesNotFit is wrapped, beside ErrUnsafe, when an archive's files exceed MaxBytes.
var ErrDoesNotFit = errors.New("the files are too large")

func unsafeEntry(name, format string, args ...any) error {
	return fmt.Errorf("%w %.200q: %s", ErrUnsafe, name, fmt.Sprintf(format, args...))
}

// Stats counts what an archive holds.
type Stats struct {
	Files   int // regular files
	Bytes   int64
	entries int
}

func (s *Stats) add(h *tar.Header, maxBytes int64) error {
	if s.entries++; s.entries > maxEntries {
		return unsafeEntry(h.Name, "there are more than %d entries", maxEntries)
	}
	if h.Typeflag != tar.TypeReg {
		return nil
	}
	if maxBytes > 0 && h.Size > maxBytes-s.Bytes {
		return fmt.Errorf("%w %.200q: %w (max %d bytes)", ErrUnsafe, h.Name, ErrDoesNotFit, maxBytes)
	}
	s.Files++
	s.Bytes += h.Size
	return nil
}

// ValidName reports whether name is "." or a clean, relative, slash-separated path
// without control characters or backslashes.
func ValidName(name string) bool {
	return len(name) <= maxNameBytes && fs.ValidPath(name) && filepath.IsLocal(name) &&
		!strings.ContainsFunc(name, func(r rune) bool { return unicode.IsControl(r) || r == '\\' })
}

// Within reports whether a valid name is dir or below it.
func Within(name, dir string) bool {
	return dir == "." || name == dir || strings.HasPrefix(name, dir+"/")
}

func orAll(paths []string) []string {
	if len(paths) == 0 {
		return []string{"."}
	}
	return paths
}

func checkEntry(h *tar.Header, top string, anyLink bool) error {
	if !ValidName(h.Name) {
		return unsafeEntry(h.Name, `a name must be relative UTF-8 of up to %d bytes, without "..", backslashes or control characters`, maxNameBytes)
	}
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeDir:
		return nil
	case tar.TypeSymlink:
		if anyLink {
			return nil
		}
		// In a clean target ".." comes only first, where it climbs real directories.
		// Later it could climb from wherever another link leads.
		target := strings.TrimSuffix(strings.TrimPrefix(h.Linkname, "./"), "/")
		resolved := path.Join(path.Dir(h.Name), target)
		if path.IsAbs(target) || filepath.VolumeName(target) != "" || path.Clean(target) != target || !ValidName(resolved) || !Within(resolved, top) {
			return unsafeEntry(h.Name, "the link to %.200q leads outside the directory", h.Linkname)
		}
		return nil
	case tar.TypeLink:
		return unsafeEntry(h.Name, "a hard link: make the archive with tar --hard-dereference")
	}
	return unsafeEntry(h.Name, "not a regular file, directory or symbolic link")
}

// ExtractOptions bound what Extract accepts.
type ExtractOptions struct {
	Paths    []string // entries and their links must stay within one of these; default "."
	MaxBytes int64    // of all files; zero is no limit

	// Snapshot restores modification times and accepts links that lead anywhere.
	// It is only for a directory that a sandbox will use.
	Snapshot bool
	Replace  bool // overwrite files and links
	// Rename, if set, maps each valid name before the entry is checked.
	Rename func(name string) string
	// Unsafe, if set, is told of refused entries within Paths, which are then skipped.
	Unsafe func(error)
}

// Extract unpacks a tar into root. By default it overwrites nothing. It never writes
// through a link, drops setuid and setgid bits, and keeps directories open to their owner.
// After an error the caller should discard the directory.
func Extract(root *os.Root, r io.Reader, o ExtractOptions) (stats Stats, err error) {
	tops, archive, buf := orAll(o.Paths), tar.NewReader(r), make([]byte, copyBytes)
	for parent := "."; ; {
		h, err := archive.Next()
		if err == io.EOF {
			_, err = io.Copy(io.Discard, r) // a reader may verify at its end
			return stats, err
		}
		if stats.entries == 0 && (err == tar.ErrHeader || err == io.ErrUnexpectedEOF) {
			return stats, fmt.Errorf("not an uncompressed tar archive: %w", err)
		}
		if err != nil {
			return stats, fmt.Errorf("read the tar archive: %w", err)
		}
		if h.Typeflag == tar.TypeXGlobalHeader { // written by git archive
			continue
		}
		h.Name = strings.TrimPrefix(strings.TrimSuffix(h.Name, "/"), "./")
		if o.Rename != nil && ValidName(h.Name) {
			h.Name = o.Rename(h.Name)
		}
		top := slices.IndexFunc(tops, func(top string) bool { return Within(h.Name, top) })
		if top < 0 {
			return stats, unsafeEntry(h.Name, "not among the expected paths")
		}
		if err = checkEntry(h, tops[top], o.Snapshot); err != nil && o.Unsafe != nil {
			o.Unsafe(err)
			continue
		}
		if err := errors.Join(err, stats.add(h, o.MaxBytes)); err != nil {
			return stats, err
		}
		if dir := path.Dir(h.Name); dir != parent {
			if err := MakeDirs(root, dir); err != nil {
				return stats, err
			}
			parent = dir
		}
		switch mode := fs.FileMode(h.Mode).Perm(); h.Typeflag {
		case tar.TypeSymlink:
			err = createEntry(root, h.Name, o.Replace, func(name string) error { return root.Symlink(filepath.FromSlash(h.Linkname), name) })
		case tar.TypeReg:
			err = createEntry(root, h.Name, o.Replace, func(name string) error { return writeFile(root, name, mode, archive, buf) })
			if err == nil && o.Snapshot {
				err = root.Chtimes(h.Name, h.ModTime, h.ModTime)
			}
		case tar.TypeDir:
			if err = MakeDirs(root, h.Name); err == nil {
				err = root.Chmod(h.Name, mode|0o700)
			}
		}
		if err != nil {
			return stats, err
		}
	}
}

// MakeDirs creates a directory and its parents, none of which may be a link.
func MakeDirs(root *os.Root, name string) error {
	dir := ""
	for part := range strings.SplitSeq(name, "/") {
		dir = path.Join(dir, part)
		info, err := root.Lstat(dir)
		if errors.Is(err, fs.ErrNotExist) {
			err = root.Mkdir(dir, 0o755)
		} else if err == nil && !info.IsDir() {
			err = unsafeEntry(name, "%.200q is not a directory", dir)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// WriteFile creates a new file and its parents.
func WriteFile(root *os.Root, name string, mode fs.FileMode, r io.Reader) error {
	if err := MakeDirs(root, path.Dir(name)); err != nil {
		return err
	}
	return writeFile(root, name, mode.Perm(), r, make([]byte, copyBytes))
}

func writeFile(root *os.Root, name string, mode fs.FileMode, r io.Reader, buf []byte) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyBuffer(struct{ io.Writer }{f}, r, buf) // File.ReadFrom would ignore buf
	return errors.Join(err, f.Chmod(mode), f.Close())
}
