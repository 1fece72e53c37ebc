package protocol

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// Class is what all sandboxes of one launcher share: the launcher builds it
// once. Today a node has one, and the class of the network is each init's own;
// interpreters that were started beforehand would be further
// classes, with a launcher each.
type Class struct {
	Root string // folder of the host whose system folders are shown; "" is the host's own

	Off Control // of a test, for the launcher itself
}

// RootVariable tells a launcher its class, and OffVariable what a test of package
// sandbox switched off. The node alone writes them.
const (
	RootVariable = "HOLDFAST_SANDBOX_ROOT"
	OffVariable  = "HOLDFAST_SANDBOX_OFF"
)

// Environment returns the variables that tell a launcher its class.
func (c Class) Environment() []string {
	env := []string{RootVariable + "=" + c.Root}
	if c.Off != 0 {
		env = append(env, fmt.Sprintf("%s=%d", OffVariable, c.Off))
	}
	return env
}

// Validate looks at the folder, for a clear word at the start of a node.
func (c Class) Validate() error {
	if c.Root == "" {
		return nil
	}
	if !filepath.IsAbs(c.Root) || filepath.Clean(c.Root) != c.Root || c.Root == "/" {
		return fmt.Errorf("sandbox configuration: Root %q: want the absolute path of a directory other than /", c.Root)
	}
	if st, err := os.Stat(c.Root); err != nil {
		return fmt.Errorf("sandbox configuration: Root: %w", err)
	} else if !st.IsDir() {
		return fmt.Errorf("sandbox configuration: Root %s is not a directory", c.Root)
	}
	for _, dir := range []string{"usr", "bin"} {
		if st, err := os.Stat(filepath.Join(c.Root, dir)); err == nil && st.IsDir() {
			_, _, err := c.Places()
			return cmp.Or(c.open(), err)
		}
	}
	return fmt.Errorf("sandbox configuration: Root %s has neither usr nor bin: want a directory with the system directories of a distribution", c.Root)
}

// open says whether the launcher, which is nobody on this host, will reach it.
func (c Class) open() error {
	for dir := c.Root; dir != "/"; dir = filepath.Dir(dir) {
		var st unix.Stat_t
		if err := unix.Stat(dir, &st); err != nil {
			return fmt.Errorf("sandbox configuration: Root: look at %s: %w", dir, err)
		}
		if st.Mode&0o001 == 0 {
			return fmt.Errorf("sandbox configuration: Root %s: sandbox users cannot enter %s (chmod o+x)", c.Root, dir)
		}
	}
	return nil
}

// mountPoints are directories that the launcher does not need. The host does not see its mount.
var mountPoints = []string{"/tmp", "/mnt", "/srv", "/media", "/opt"}

// Places returns the root without links, and a mount point for the base that does not hide it.
func (c Class) Places() (root, at string, err error) {
	if c.Root != "" {
		if root, err = filepath.EvalSymlinks(c.Root); err != nil {
			return "", "", fmt.Errorf("sandbox configuration: Root: %w", err)
		}
	}
	for _, dir := range mountPoints {
		if st, err := os.Lstat(dir); err == nil && st.IsDir() && !linux.Within(root, dir) {
			return root, dir, nil
		}
	}
	return "", "", fmt.Errorf("the sandbox needs one of the directories %s, without sandbox.root below it: create one", strings.Join(mountPoints, ", "))
}

// WeakerEnv tells a launcher what to do without.
const WeakerEnv = "HOLDFAST_LAUNCHER_WITHOUT"

// The isolation layers that a launcher can be told to do without.
const (
	AbilityLandlock = "landlock"
	AbilityTime     = "time_namespace"
)
