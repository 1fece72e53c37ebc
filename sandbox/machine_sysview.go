package sandbox

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/sysfiles"
)

// Of the kernel's /sys, a sandbox has only its own cgroups. Ordinary files tell programs about its
// CPUs. All sandboxes share those that do not depend on the limit. The rest is a sysView.

// viewsDir is a directory of the launcher's root that no sandbox sees whole.
const viewsDir = "views"

// maxIdleViews is more than the ends of attempts run ahead of the starts of others.
const maxIdleViews = 256

// sysView is a directory that one sandbox at a time has at sysfiles.LimitsDir. The next
// usually has the same limits, and then only its boot ID is written.
type sysView struct {
	dir       string // in the launcher's root
	cpuMillis int64
	files     map[string]string
	ofMember  bool // it has layout.MemberDir, and serves no other sandbox
}

// sysViews are those of one launcher.
type sysViews struct {
	root  *os.Root      // the launcher's, writable
	owner linux.UserIDs // the launcher's IDs on the host
	cpus  sysfiles.CPUs

	mu      sync.Mutex // leaf
	created int
	idle    []*sysView
}

func openSysViews(base *os.File, owner linux.UserIDs) (*sysViews, error) {
	cpus, err := sysfiles.HostCPUs()
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(fmt.Sprint("/proc/self/fd/", base.Fd()))
	if err != nil {
		return nil, err
	}
	if err := linux.AsUser(owner, func() error { return writeUsualSys(root, cpus) }); err != nil {
		root.Close()
		return nil, fmt.Errorf("write the sandboxes' /sys: %w", err)
	}
	return &sysViews{root: root, owner: owner, cpus: cpus}, nil
}

// take returns a view, which may still show other limits than these.
func (vs *sysViews) take(lim Limits) (*sysView, error) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if last := len(vs.idle) - 1; last >= 0 {
		v := vs.idle[last]
		vs.idle = vs.idle[:last]
		return v, nil
	}
	vs.created++
	v := &sysView{dir: path.Join(viewsDir, strconv.Itoa(vs.created)), cpuMillis: lim.CPUQuotaMillis(), files: vs.cpus.Show(lim.CPUQuotaMillis())}
	if err := linux.AsUser(vs.owner, func() error { return vs.create(v) }); err != nil {
		_ = vs.root.RemoveAll(v.dir) // it goes with the launcher at the latest
		return nil, fmt.Errorf("write the sandbox's /sys: %w", err)
	}
	return v, nil
}

// create writes a view's files, and the mount points for any machine's cgroups.
func (vs *sysViews) create(v *sysView) error {
	for _, name := range append([]string{cgroup.Unified}, cgroup.Required...) {
		if err := vs.root.MkdirAll(path.Join(v.dir, path.Base(layout.CgroupDir), name), 0o755); err != nil {
			return err
		}
	}
	return cmp.Or(linux.WriteFiles(vs.root, v.dir, v.files), vs.newBootID(v))
}

func (vs *sysViews) newBootID(v *sysView) error {
	file, err := vs.openBootID(v)
	if err != nil {
		return err
	}
	return cmp.Or(writeBootID(file), file.Close())
}

func (vs *sysViews) openBootID(v *sysView) (*os.File, error) {
	// Every ID has the same length, and truncating would free the file's page for each task.
	return vs.root.OpenFile(path.Join(v.dir, layout.BootIDFile), os.O_WRONLY|os.O_CREATE, 0o444)
}

func writeBootID(file *os.File) error {
	_, err := file.WriteAt([]byte(randomUUID()+"\n"), 0)
	return err
}

func randomUUID() string {
	var id [16]byte
	rand.Read(id[:])
	id[6] = id[6]&0x0f | 0x40 // version 4
	id[8] = id[8]&0x3f | 0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

// show writes the files that differ.
func (vs *sysViews) show(v *sysView, lim Limits) error {
	if v.cpuMillis == lim.CPUQuotaMillis() {
		return nil
	}
	v.cpuMillis = 0 // unknown after an error
	for name, text := range vs.cpus.Show(lim.CPUQuotaMillis()) {
		if v.files[name] == text {
			continue
		}
		delete(v.files, name)
		if err := vs.root.WriteFile(path.Join(v.dir, name), []byte(text), 0o444); err != nil {
			return fmt.Errorf("write the sandbox's /sys: %w", err)
		}
		v.files[name] = text
	}
	v.cpuMillis = lim.CPUQuotaMillis()
	return nil
}

// showMember adds layout.MemberDir.
func (vs *sysViews) showMember(v *sysView, m *Member) error {
	v.ofMember = true
	dir := path.Join(v.dir, layout.MemberDir)
	devices := path.Join(dir, layout.MemberDevices)
	err := linux.AsUser(vs.owner, func() error {
		return cmp.Or(
			linux.WriteFiles(vs.root, dir, m.Files),
			linux.WriteFiles(vs.root, dir, map[string]string{layout.MemberHosts: m.hostsFile(), layout.MemberHostname: m.hostname() + "\n"}),
			linux.WriteFiles(vs.root, path.Join(dir, layout.GangDevice), sysfiles.TUN(layout.GangDevice, layout.GangMTU)),
			linux.WriteFiles(vs.root, path.Join(devices, path.Base(sysfiles.LoopbackDir)), sysfiles.Loopback()),
			vs.root.Symlink(path.Join(MemberDir, layout.GangDevice), path.Join(devices, layout.GangDevice)),
		)
	})
	if err != nil {
		return fmt.Errorf("write the member's hosts and devices: %w", err)
	}
	return nil
}

// release takes back the view of a sandbox that has ended.
func (vs *sysViews) release(v *sysView, reusable bool) {
	reusable = reusable && !v.ofMember
	if reusable {
		err := vs.newBootID(v) // here, where no start waits for it
		reusable = err == nil
	}
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if reusable && len(vs.idle) < maxIdleViews {
		vs.idle = append(vs.idle, v)
		return
	}
	_ = vs.root.RemoveAll(v.dir) // it goes with the launcher at the latest
}

// openCgroupView returns read-only mounts of a group's own directories, and where each belongs.
// Nothing above or beside the group can be reached through them.
func openCgroupView(group *cgroup.Group) (mounts []*os.File, points []string, err error) {
	view := group.View()
	for _, name := range slices.Sorted(maps.Keys(view)) {
		fd, err := unix.OpenTree(unix.AT_FDCWD, view[name], unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err == nil {
			mounts = append(mounts, os.NewFile(uintptr(fd), view[name]))
			err = unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: linux.ReadOnlyAttrs | unix.MOUNT_ATTR_NOEXEC, Propagation: unix.MS_PRIVATE})
		}
		if err != nil {
			return mounts, nil, fmt.Errorf("show the sandbox its cgroup %s: %w", view[name], err)
		}
		points = append(points, path.Join(layout.CgroupDir, name))
	}
	return mounts, points, nil
}
