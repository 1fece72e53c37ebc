package linux

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"testing"
)

func TestRemovalFollowsNoLinkAndOpensClosedDirectories(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("needs root")
	}
	dir, user := t.TempDir(), UserIDs{4001, 4002}
	root, err := os.OpenRoot(dir)
	if err := errors.Join(err, os.Chown(dir, int(user.UID), int(user.GID))); err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	err = AsUser(user, func() error {
		err := errors.Join(
			WriteFiles(root, ".", map[string]string{"kept/file": "", "tree/closed/file": ""}),
			root.Symlink("../kept", "tree/link"), root.Chmod("tree/closed", 0o500),
		)
		if err != nil {
			return err
		}
		if err := RemoveTree(root, "tree"); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("without force: %v", err)
		}
		return errors.Join(ForceRemoveTree(root, "tree"), RemoveTree(root, "none"))
	})
	left, _ := fs.Glob(root.FS(), "*/*")
	if err != nil || !slices.Equal(left, []string{"kept/file"}) {
		t.Errorf("%q are left, %v", left, err)
	}
}
