package cgroup

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The controllers this package uses. CPUAcct exists on v1 alone: on v2 every
// group counts its CPU time.
const (
	Memory  = "memory"
	CPU     = "cpu"
	PIDs    = "pids"
	CPUAcct = "cpuacct"
	IO      = "io"      // blkio on v1
	Freezer = "freezer" // on v1 alone: on v2 every group can be frozen
)

// Required lists the controllers without which limits cannot be enforced.
var Required = []string{Memory, CPU, PIDs}

// Location is where one controller was found.
type Location struct {
	Controller string
	Version    int    // 1 or 2
	Mount      string // mount point of its hierarchy
	Base       string // directory below which our parent group goes
	Leaf       string // v2, delegated: the leaf that the node itself must enter first
}

func (l Location) String() string { return fmt.Sprintf("v%d at %s", l.Version, l.Base) }

// Host is what Detect reads; tests give a made-up one.
type Host struct {
	MountInfo  []byte // /proc/self/mountinfo
	SelfCgroup []byte // /proc/self/cgroup
	// Delegated says whether systemd delegated the directory to us.
	Delegated func(dir string) bool
}

// ReadHost reads the real one.
func ReadHost() (Host, error) {
	mi, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return Host{}, fmt.Errorf("find cgroup mounts: %w", err)
	}
	sc, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return Host{}, fmt.Errorf("find own cgroup: %w", err)
	}
	return Host{MountInfo: mi, SelfCgroup: sc, Delegated: delegated}, nil
}

// delegated reads the mark that systemd leaves on a unit with Delegate=yes:
// trusted.delegate on system units, user.delegate (from 251) on user units.
func delegated(dir string) bool {
	var b [1]byte
	for _, name := range []string{"trusted.delegate", "user.delegate"} {
		if n, err := unix.Getxattr(dir, name, b[:]); err == nil && n == 1 && b[0] == '1' {
			return true
		}
	}
	return false
}

// v1Controllers maps the options of a v1 mount to the controllers of this package.
var v1Controllers = map[string]string{Memory: Memory, CPU: CPU, PIDs: PIDs, CPUAcct: CPUAcct, Freezer: Freezer, "blkio": IO}

// Detect finds every controller it can. A controller that is missing from the
// result is missing on the machine.
func Detect(h Host) map[string]Location {
	found := map[string]Location{}
	v1, v2 := mounts(h.MountInfo)
	for _, m := range v1 {
		for _, option := range m.options {
			c, used := v1Controllers[option]
			if !used {
				continue
			}
			base := m.point
			if own := ownDir(h.SelfCgroup, option, m); inContainer(own, m) {
				base = own
			}
			found[c] = Location{Controller: c, Version: 1, Mount: m.point, Base: base}
		}
	}
	for _, m := range v2 {
		base, leaf := m.point, ""
		switch own := ownDir(h.SelfCgroup, "", m); {
		case own == "":
		case filepath.Base(own) == "node" && h.ours(filepath.Dir(own), m):
			// A Runtime of this process entered the leaf before.
			base, leaf = filepath.Dir(own), own
		case h.ours(own, m):
			base, leaf = own, filepath.Join(own, "node")
		}
		have, err := os.ReadFile(filepath.Join(base, "cgroup.controllers"))
		if err != nil {
			continue
		}
		for _, c := range strings.Fields(string(have)) {
			if slices.Contains(Required, c) || c == IO {
				found[c] = Location{Controller: c, Version: 2, Mount: m.point, Base: base, Leaf: leaf}
			}
		}
	}
	return found
}

// ours says whether the v2 directory is one that the node may divide, and must
// leave for a leaf: delegated by systemd, or a container's.
// The machine's true root has no cgroup.type, and may hold processes.
func (h Host) ours(dir string, m mount) bool {
	if dir == m.point {
		_, err := os.Stat(filepath.Join(dir, "cgroup.type"))
		return err == nil
	}
	return inContainer(dir, m) || h.Delegated != nil && h.Delegated(dir)
}

// containerName matches how Docker, containerd, CRI-O and Podman name a container's cgroup, with or without systemd.
var containerName = regexp.MustCompile(`[/-][0-9a-f]{64}(\.scope)?(/|$)`)

// inContainer reports whether a directory is within the cgroup of a container that shares the host's
// cgroup namespace, as privileged ones do on Kubernetes. Any other container sees its cgroup as the root.
func inContainer(dir string, m mount) bool {
	return containerName.MatchString(strings.TrimPrefix(dir, m.point))
}

type mount struct {
	root, point string
	options     []string
}

// mounts returns the cgroup v1 and v2 mounts of a mountinfo file. A line reads
// "36 35 98:0 /root /point options... - fstype source superoptions".
func mounts(info []byte) (v1, v2 []mount) {
	sc := bufio.NewScanner(bytes.NewReader(info))
	sc.Buffer(nil, 1<<20)
	for sc.Scan() {
		left, right, ok := strings.Cut(sc.Text(), " - ")
		l, r := strings.Fields(left), strings.Fields(right)
		if !ok || len(l) < 6 || len(r) < 3 {
			continue
		}
		m := mount{root: Unescape(l[3]), point: Unescape(l[4]), options: strings.Split(r[2], ",")}
		switch r[0] {
		case "cgroup":
			v1 = append(v1, m)
		case "cgroup2":
			v2 = append(v2, m)
		}
	}
	return v1, v2
}

// Unescape undoes the octal escapes of mountinfo.
func Unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(s)
}

// ownDir returns the directory of this process's own cgroup below m, or "". controller is "" for v2.
func ownDir(self []byte, controller string, m mount) string {
	for line := range strings.Lines(string(self)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // ID, controllers, path
		if len(fields) != 3 || !slices.Contains(strings.Split(fields[1], ","), controller) {
			continue
		}
		rel, err := filepath.Rel(m.root, fields[2])
		if err != nil || rel == ".." || strings.HasPrefix(rel, "../") {
			return "" // the mount shows another part of the tree (a container's)
		}
		return filepath.Join(m.point, rel)
	}
	return ""
}

// ErrMissing names a controller that limits need and the machine lacks.
type ErrMissing struct{ Controller string }

func (e *ErrMissing) Error() string {
	return fmt.Sprintf("cgroup controller %s is neither in a v1 hierarchy nor offered by v2", e.Controller)
}

// ErrBusy is a parent group that another living node holds.
var ErrBusy = errors.New("the cgroup parent is in use by another living process")
