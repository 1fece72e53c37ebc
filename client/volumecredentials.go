package client

import (
	"fmt"
	"io/fs"
	"path/filepath"

	"holdfast/internal/private"
)

// credentialsToLeaveOut returns the credentials in a directory that its IgnoreFile keeps from a shared volume, and
// refuses those about which it says nothing. Its lines hide no other file, since large data is what they often list.
func credentialsToLeaveOut(dir, volume string) (map[string]bool, error) {
	list, err := readIgnoreFile(dir)
	if err != nil {
		return nil, err
	}
	tree, leftOut := private.Local(dir, false), map[string]bool{}
	var undecided []string
	err = filepath.WalkDir(dir, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return nil // the copy reports what cannot be read
		}
		name, err := filepath.Rel(dir, file)
		name = filepath.ToSlash(name)
		switch {
		case err != nil || !tree.HasCredentials(name):
		case list.decides(name):
			leftOut[name] = list.ignores(name, false)
		default:
			undecided = append(undecided, name)
		}
		return err
	})
	if len(undecided) > 0 {
		return nil, fmt.Errorf("volume %s is shared, so others could read these files, which usually hold credentials: %s",
			volume, private.Advice(undecided, filepath.Join(dir, IgnoreFile)))
	}
	return leftOut, err
}
