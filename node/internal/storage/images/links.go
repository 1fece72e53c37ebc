package images

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"

	securejoin "github.com/cyphar/filepath-securejoin"

	"holdfast/internal/safetar"
)

// maxLookups is enough for the deepest path that a layer may have, with a few links in
// it. Without a bound, one entry behind long links could cost half a million lookups.
const maxLookups = 4 * safetar.MaxLayerDepth

// resolveInside follows the links in a path as a sandbox would, for which the image is
// "/". The result need not exist. Open it through root, which remains the barrier.
func resolveInside(root *os.Root, name string) (string, error) {
	resolved, err := securejoin.SecureJoinVFS(root.Name(), name, &boundedLookups{left: maxLookups})
	if err == nil {
		resolved, err = filepath.Rel(root.Name(), resolved)
	}
	if err != nil {
		return "", err
	}
	return safetar.LayerName(resolved)
}

// resolveParent is resolveInside for all but the last element.
func resolveParent(root *os.Root, name string) (string, error) {
	name, err := safetar.LayerName(name)
	if err != nil {
		return "", err
	}
	dir, err := resolveInside(root, path.Dir(name))
	return path.Join(dir, path.Base(name)), err
}

type boundedLookups struct{ left int }

func (b *boundedLookups) Lstat(name string) (fs.FileInfo, error) {
	if b.left == 0 {
		return nil, errors.New("the path leads through too many links")
	}
	b.left--
	return os.Lstat(name)
}

func (*boundedLookups) Readlink(name string) (string, error) { return os.Readlink(name) }
