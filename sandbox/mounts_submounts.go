package sandbox

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/mounttable"
	"holdfast/sandbox/internal/protocol"
)

// A submount is a file system that the host has mounted below a grant. A sandbox with an account
// gets each as a grant of its own, because a recursive clone could not leave any out.

const (
	// maxAccountMounts bounds grants and submounts together. With maxCovers and a sandbox's
	// other descriptors, they fit into one message.
	maxAccountMounts = 160
	// namedOmissions keeps the warning short enough for a result's message.
	namedOmissions = 3
)

// kernelTypes are the kernel's file systems that grantable does not know by their magic number.
var kernelTypes = []string{"devtmpfs", "mqueue", "configfs", "fusectl", "pstore", "rpc_pipefs", "nfsd", "resctrl"}

// openedMount is a detached mount with its place in the sandbox.
type openedMount struct {
	protocol.MountTarget
	file *os.File
	// source is "" for a placeholder: an empty, read-only directory in the place of a submount.
	// Without one, a task would write below the mount point, where nobody sees the files.
	source string
}

// accountTree is the host's files as a sandbox with an account sees them.
type accountTree struct {
	account *HostAccount
	host    mounttable.Table
	hidden  []hiddenDir
	mounts  []openedMount
	omitted []string // for the warning
	unfound string   // likewise: a tracked directory that the node may not look for
}

func (t *accountTree) complete(grants []Mount) (err error) {
	if t.host, err = mounttable.Read(); err != nil {
		return fmt.Errorf("list the host's mounts: %w", err)
	}
	if err := t.findHidden(grants); err != nil {
		return err
	}
	for i := range grants {
		if err := t.addSubmounts(grants, i); err != nil {
			return err
		}
	}
	if err := t.findTracked(); err != nil { // it may be on a submount
		return err
	}
	if err := t.refuseHiddenGrants(grants); err != nil {
		return err
	}
	slices.SortStableFunc(t.mounts, func(a, b openedMount) int { return cmp.Compare(len(a.Target), len(b.Target)) })
	if err := t.makeMountPoints(); err != nil {
		return err
	}
	if err := t.addCovers(); err != nil {
		return err
	}
	return t.sealPlaceholders()
}

// addSubmounts adds those of one grant, except where another grant takes their place.
func (t *accountTree) addSubmounts(grants []Mount, i int) error {
	var pruned []string
	for _, sub := range t.host.Below(grants[i].Source) {
		m := grants[i]
		m.Target += strings.TrimPrefix(sub.Point, m.Source)
		m.Source = sub.Point
		if innermost(grants, m.Target) != i || linux.WithinAny(m.Source, pruned) {
			continue
		}
		descend, err := t.addSubmount(m, sub.Type)
		if err != nil {
			return err
		}
		if !descend {
			pruned = append(pruned, m.Source)
		}
	}
	return nil
}

// addSubmount adds a submount or its placeholder, and reports whether those inside it may follow.
func (t *accountTree) addSubmount(m Mount, fsType string) (descend bool, _ error) {
	err := t.findDirectory(m.Target)
	isDir := err == nil
	switch {
	case errors.Is(err, unix.EACCES), errors.Is(err, unix.ENOENT):
		return false, nil // the account does not reach it on the host either
	case !isUsableTarget(m.Target):
		t.omit(m, "its name cannot be used")
		return false, nil
	case !isDir && !errors.Is(err, unix.ENOTDIR):
		t.omit(m, "its mount point cannot be read")
		return false, nil
	case len(t.mounts) >= maxAccountMounts:
		t.omit(m, fmt.Sprintf("beyond %d mounts: mount it by itself", maxAccountMounts))
		return false, nil
	case t.hiding(m.Source) != "":
	case fsType == "autofs":
		t.omit(m, "idle automounts: mount those that you need by themselves")
		descend = true
	default:
		why, err := t.openSubmount(m, fsType)
		if why == "" {
			return true, err
		}
		t.omit(m, why)
	}
	if !isDir {
		return false, nil
	}
	return descend, t.addPlaceholder(m.Target)
}

func isUsableTarget(target string) bool {
	return cleanAbsolute("", target) == nil && utf8.ValidString(target)
}

// openSubmount adds a submount, or says why it cannot be granted. An error is the node's own.
func (t *accountTree) openSubmount(m Mount, fsType string) (refusal string, _ error) {
	if slices.Contains(kernelTypes, fsType) {
		return fsType + " cannot be granted", nil
	}
	if slices.Contains(t.account.Unresponsive, m.Source) {
		return errGrantHung.Error(), nil
	}
	fd, dir, err := openInTime(m, func() (int, bool, error) { return openGrant(m, "Mounts", nil) })
	errno, isErrno := errors.AsType[unix.Errno](err)
	switch {
	case errors.Is(err, errGrantHung):
		return errGrantHung.Error(), nil
	case errno == unix.EMFILE, errno == unix.ENFILE, errno == unix.ENOMEM, errno == unix.ENOSPC:
		return "", err
	case isErrno:
		return errno.Error(), nil
	case err != nil:
		return fmt.Sprintf("this %.32s mount cannot be granted", fsType), nil
	}
	place := protocol.MountTarget{Target: m.Target, Dir: dir, Nested: true} // the grant's Landlock rule covers it
	t.mounts = append(t.mounts, openedMount{place, os.NewFile(uintptr(fd), m.Source), m.Source})
	return "", nil
}

// showing returns the mount that shows a path of the sandbox. Its file is nil if there is none.
func (t *accountTree) showing(target string) (found openedMount) {
	for _, m := range t.mounts {
		if linux.Within(target, m.Target) && len(m.Target) > len(found.Target) {
			found = m
		}
	}
	return found
}

// findDirectory looks a path of the sandbox up as the account. It does so in a clone
// without submounts, and therefore never touches what the host has mounted there.
func (t *accountTree) findDirectory(target string) error {
	outer := t.showing(target)
	if outer.source == "" {
		return nil // see makeMountPoints
	}
	root, err := retain(outer.file) // a lookup that hangs outlives the original
	if err != nil {
		return err
	}
	_, _, err = openInTime(Mount{Source: outer.source}, func() (int, bool, error) {
		defer root.Close()
		return -1, false, t.account.call(func() error {
			return checkMountPoint(int(root.Fd()), strings.TrimPrefix(target, outer.Target), true)
		})
	})
	return err
}

func (t *accountTree) addPlaceholder(target string) error {
	empty, err := linux.NewMount("tmpfs", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV, [][2]string{{"mode", "0755"}})
	if err != nil {
		return err
	}
	t.mounts = append(t.mounts, openedMount{MountTarget: protocol.MountTarget{Target: target, Dir: true, Nested: true}, file: empty})
	return nil
}

// makeMountPoints prepares the placeholders for the mounts inside them, such as active automounts.
func (t *accountTree) makeMountPoints() error {
	for _, m := range t.mounts {
		outer := t.showing(path.Dir(m.Target))
		if outer.file == nil || outer.source != "" {
			continue
		}
		if err := makeInPlaceholder(int(outer.file.Fd()), m.Target[len(outer.Target)+1:], m.Dir); err != nil {
			return fmt.Errorf("make the mount point %s: %w", m.Target, err)
		}
	}
	return nil
}

func makeInPlaceholder(root int, name string, dir bool) error {
	if name == "." {
		return nil
	}
	if err := makeInPlaceholder(root, path.Dir(name), true); err != nil {
		return err
	}
	if !dir {
		return unix.Mknodat(root, name, unix.S_IFREG, 0)
	}
	if err := unix.Mkdirat(root, name, 0); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	return unix.Fchmodat(root, name, 0o755, 0) // whatever the umask
}

func (t *accountTree) sealPlaceholders() error {
	for _, m := range t.mounts {
		if m.source != "" {
			continue
		}
		if err := unix.MountSetattr(int(m.file.Fd()), "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}); err != nil {
			return fmt.Errorf("make %s read-only: %w", m.Target, err)
		}
	}
	return nil
}

func (t *accountTree) omit(m Mount, why string) {
	t.omitted = append(t.omitted, fmt.Sprintf("%.80q (%s)", m.Source, why))
}

func (t *accountTree) warning() string {
	text := t.omissions()
	if t.unfound != "" {
		text += fmt.Sprintf("; the directory that was hidden at %.80q has moved or gone, and the node lacks CAP_DAC_READ_SEARCH to look for it", t.unfound)
	}
	return strings.TrimPrefix(text, "; ")
}

func (t *accountTree) omissions() string {
	if len(t.omitted) == 0 {
		return ""
	}
	text := "it did not see what the host has mounted at " + strings.Join(t.omitted[:min(len(t.omitted), namedOmissions)], ", ")
	if more := len(t.omitted) - namedOmissions; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
