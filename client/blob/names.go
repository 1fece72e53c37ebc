package blob

import (
	"io/fs"
	"os"
	"runtime"

	"holdfast/internal/safetar"
)

// nameRule says which names an archive may have. None of them leaves the root.
type nameRule uint8

const (
	portableNames nameRule = iota // see ValidName
	linuxNames                    // any bytes, up to PATH_MAX
	snapshotNames                 // also longer ones
)

func nameRuleFor(anyName, snapshot bool) nameRule {
	switch {
	case snapshot:
		return snapshotNames
	case anyName && runtime.GOOS != "windows": // where a backslash would start a directory
		return linuxNames
	}
	return portableNames
}

func (r nameRule) check(name string) error {
	switch {
	case r == portableNames && !ValidName(name):
		return safetar.Refuse(name, `a name must be relative UTF-8 of up to %d bytes, without "..", backslashes or control characters`, safetar.MaxPortableNameBytes)
	case r == linuxNames && len(name) > safetar.MaxLinuxNameBytes:
		return safetar.Refuse(name, "the path is longer than %d bytes", safetar.MaxLinuxNameBytes)
	}
	return safetar.CheckName(name)
}

// linkStays reports whether a symbolic link leads to an expected name that the rule allows.
func (r nameRule) linkStays(name, target string, expected func(string) bool) bool {
	return safetar.LinkIsLocal(name, target, func(to string) bool { return r.check(to) == nil && expected(to) })
}

// FS is root.FS for a tree whose names need not be UTF-8, which that refuses.
func FS(root *os.Root) fs.FS { return anyNameFS{root} }

type anyNameFS struct{ *os.Root }

func (f anyNameFS) Open(name string) (fs.File, error) { return f.Root.Open(name) }
