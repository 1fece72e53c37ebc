package safetar

import (
	"archive/tar"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"unicode"
)

// Bounds on an archive, which limit the memory and open files that extracting it takes.
const (
	MaxEntries           = 1_000_000
	MaxPortableNameBytes = 1024 // the shortest PATH_MAX of the supported systems
	MaxLinuxNameBytes    = 4096
	MaxDepth             = MaxLinuxNameBytes / 2
	MaxLayerDepth        = 128
	maxNameBytes         = 64 << 10 // a program can create paths beyond PATH_MAX
)

// Entries with these names delete files of the layers below, as in an OCI image.
const (
	WhiteoutPrefix = ".wh."
	OpaqueWhiteout = ".wh..wh..opq"
)

// ErrUnsafe is wrapped by every EntryError.
var ErrUnsafe = errors.New("unsafe entry")

// ErrDoesNotFit is wrapped when an archive's files exceed a limit.
var ErrDoesNotFit = errors.New("the files are too large")

// EntryError is why an entry cannot be in an archive.
type EntryError struct {
	Name   string
	Reason error
}

func (e *EntryError) Error() string   { return fmt.Sprintf("%v %.200q: %v", ErrUnsafe, e.Name, e.Reason) }
func (e *EntryError) Unwrap() []error { return []error{ErrUnsafe, e.Reason} }

// Refuse returns an *EntryError.
func Refuse(name, format string, args ...any) error {
	return &EntryError{name, fmt.Errorf(format, args...)}
}

// RefuseHardLink is the error for a hard link to anything but a regular file of the archive.
func RefuseHardLink(h *tar.Header) error {
	return Refuse(h.Name, "a hard link to %.200q, which is not a file of the archive", h.Linkname)
}

// CheckSize refuses an entry that would take the used bytes past a limit. Zero is no limit.
func CheckSize(name string, size, used, limit int64) error {
	if limit > 0 && size > limit-used {
		return Refuse(name, "%w (max %d bytes)", ErrDoesNotFit, limit)
	}
	return nil
}

// TrimName removes the "./" and "/" that tar programs put around a name.
func TrimName(name string) string { return strings.TrimPrefix(strings.TrimSuffix(name, "/"), "./") }

// CheckName refuses a name that is too long, is not clean, or leaves the destination.
func CheckName(name string) error {
	if len(name) > maxNameBytes || strings.Count(name, "/") > MaxDepth {
		return Refuse(name, "the path is too long")
	}
	if !filepath.IsLocal(name) || path.Clean(name) != name {
		return Refuse(name, `a name must be relative, without ".."`)
	}
	return nil
}

// IsPortable reports whether a name passes CheckName, and is also short UTF-8 without
// control characters or backslashes.
func IsPortable(name string) bool {
	return len(name) <= MaxPortableNameBytes && fs.ValidPath(name) && filepath.IsLocal(name) &&
		!strings.ContainsFunc(name, func(r rune) bool { return unicode.IsControl(r) || r == '\\' })
}

// LayerName makes a path in an image layer clean and relative; some builders write absolute ones.
func LayerName(name string) (string, error) {
	if len(name) > MaxLinuxNameBytes || strings.Count(name, "/") > MaxLayerDepth {
		return "", errors.New("the path is too long")
	}
	if strings.Contains("/"+name+"/", "/../") {
		return "", errors.New(`the path contains ".."`)
	}
	return path.Join(".", name), nil
}

// IsAbs reports whether a link's target is absolute, or names a drive.
func IsAbs(target string) bool { return path.IsAbs(target) || filepath.VolumeName(target) != "" }

// LinkIsLocal reports whether a symbolic link leads to an expected name, whatever other
// links that pass this test exist.
func LinkIsLocal(name, target string, expected func(string) bool) bool {
	// In a clean target ".." comes only first, where it climbs real directories.
	// Later it could climb from wherever another link leads.
	target = strings.TrimSuffix(strings.TrimPrefix(target, "./"), "/")
	resolved := path.Join(path.Dir(name), target)
	return !IsAbs(target) && path.Clean(target) == target && CheckName(resolved) == nil && expected(resolved)
}
