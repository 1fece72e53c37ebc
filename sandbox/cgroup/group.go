package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cpuPeriod is the window of the CPU quota, in µs: the kernel's default. A
// shorter one throttles more evenly and costs more timer interrupts.
const cpuPeriod = 100_000

// Limits bounds a group. A field that is zero is left unlimited.
type Limits struct {
	MemoryBytes int64 // memory and swap together
	CPUMillis   int64 // thousandths of one CPU
	PIDs        int64
	IO          IOLimits

	// MaxCPUMillis, if it is larger, replaces CPUMillis as the quota. CPUMillis remains
	// the group's weight, so it gets more than that only while others leave CPUs idle.
	MaxCPUMillis int64
}

func (l Limits) quotaMillis() int64 { return max(l.CPUMillis, l.MaxCPUMillis) }

// Usage is read from a group's counters. A counter that the machine does not
// keep is zero.
type Usage struct {
	CPU             time.Duration
	MemoryPeakBytes int64
	// PeakIsEarlier says that an earlier task of a Series has set the peak, which so is only an upper bound.
	PeakIsEarlier bool
	OOMKills      int64 // of its processes, by the kernel for want of memory
	// HostOOM says that these were not for the group's own limit, which it never
	// met: the machine had no more, or a group above.
	HostOOM bool
}

// Group is one attempt's directories, one per hierarchy.
type Group struct {
	// Reader is who has been shown the group, or "". Some of its counters only grow, so
	// after Release only the same reader gets it again.
	Reader string

	dirs    []groupDir
	procs   []*os.File // see Procs
	limits  Limits     // in force
	spoilt  bool       // a limit could not be set
	missing [][]string // what they lack, by directory and at last for IO

	throttledBefore time.Duration // of earlier attempts: the counter cannot be reset
	cpuBefore       time.Duration // of the earlier tasks of a Series
	peakBefore      int64         // likewise, if it cannot be reset
}

// NotEnforced names what Limit was to bound and the kernel has no file for.
func (g *Group) NotEnforced() []string { return slices.Concat(g.missing...) }

type groupDir struct {
	version     int
	path        string
	controllers []string
	mount       string
	maxPIDs     int64          // whatever is asked for
	counters    map[string]int // descriptors, by file
}

func (d groupDir) has(c string) bool { return slices.Contains(d.controllers, c) }

// Create makes a group, or takes one that was released, which keeps its old name;
// its limits are to be set. So no name may be given twice. On error nothing is
// left behind. A group that is to get limits of IO must be made for it.
func (m *Manager) Create(name string, io bool) (*Group, error) {
	if !io {
		if g := m.Reuse(""); g != nil {
			return g, nil
		}
	}
	return m.New(name, io)
}

// New is Create for a group that was never used.
func (m *Manager) New(name string, io bool) (*Group, error) {
	for m.stuck[name] {
		name += "_"
	}
	g := &Group{}
	for _, h := range m.hier {
		if wanted := io && h.controllers[0] == IO; h.rare() && !wanted {
			continue
		}
		if err := g.enter(h, name); err != nil {
			return nil, errors.Join(err, g.Remove())
		}
	}
	return g, nil
}

// enter gives the group a directory in a hierarchy.
func (g *Group) enter(h hierarchy, name string) error {
	dir := groupDir{version: h.version, path: filepath.Join(h.dir, name), controllers: h.controllers, mount: h.mount, maxPIDs: h.maxPIDs}
	if err := makeDir(dir.path); err != nil {
		return fmt.Errorf("make cgroup: %w", err)
	}
	dir.openCounters()
	g.dirs = append(g.dirs, dir)
	return nil
}

// makeDir ignores the umask: programs read their limits in a task's group.
func makeDir(path string) error {
	if err := os.Mkdir(path, 0o755); err != nil {
		return err
	}
	return os.Chmod(path, 0o755)
}

// Limit sets the limits, and writes only what differs from those in force: each
// write costs some 10 µs, and a warm start waits for them. A limit that is set
// cannot be lifted.
func (g *Group) Limit(lim Limits) error {
	if g.missing == nil {
		g.missing = make([][]string, len(g.dirs)+1)
	}
	for i, d := range g.dirs {
		var err error
		if d.concerned(g.limits, lim) {
			if g.missing[i], err = d.limit(g.limits, lim); err != nil {
				g.spoilt = true // some are in force, and nobody knows which
				return err
			}
		}
	}
	if lim.IO != g.limits.IO {
		g.missing[len(g.dirs)] = g.limitIO(lim.IO)
	}
	g.limits = lim
	return nil
}

// concerned says whether a limit of one of its controllers changes.
func (d groupDir) concerned(was, lim Limits) bool {
	return d.has(Memory) && was.MemoryBytes != lim.MemoryBytes ||
		d.has(CPU) && (was.CPUMillis != lim.CPUMillis || was.MaxCPUMillis != lim.MaxCPUMillis) || d.has(PIDs) && was.PIDs != lim.PIDs
}

func quota(millis int64) string { return strconv.FormatInt(millis*cpuPeriod/1000, 10) }

// limit returns what could not be limited.
func (d groupDir) limit(was, lim Limits) (missing []string, err error) {
	type set struct {
		file, value string
		optional    bool
		bounds      string // what is not enforced without the file; "" where others enforce it
	}
	var sets []set
	num := func(n int64) string { return strconv.FormatInt(n, 10) }
	if d.has(Memory) && lim.MemoryBytes > 0 {
		if d.version == 2 {
			// memory.oom.group stays as it is: as on v1, who started the process that took
			// too much may cope with its death.
			sets = append(sets, set{"memory.max", num(lim.MemoryBytes), false, ""}, set{"memory.swap.max", "0", true, Swap})
		} else {
			// memsw must not be below memory: it goes second on the way down, also
			// from unlimited, and first on the way up. It is missing where swap
			// accounting is off; then swappiness 0 keeps the group out of swap.
			sets = append(sets, set{limitV1, num(lim.MemoryBytes), false, ""},
				set{"memory.memsw.limit_in_bytes", num(lim.MemoryBytes), true, Swap}, set{"memory.swappiness", "0", true, ""},
				set{tcpLimit, num(max(lim.MemoryBytes/socketPart, minSocketBytes)), true, SocketMemory})
			if was.MemoryBytes > 0 && lim.MemoryBytes > was.MemoryBytes {
				sets[0], sets[1] = sets[1], sets[0]
			}
		}
	}
	if d.has(CPU) && lim.CPUMillis > 0 {
		quota := quota(lim.quotaMillis())
		if d.version == 2 {
			sets = append(sets, set{"cpu.max", quota + " " + num(cpuPeriod), false, ""}, set{"cpu.weight", num(weight(shares(lim.CPUMillis))), true, CPUWeight})
		} else {
			sets = append(sets, set{"cpu.cfs_period_us", num(cpuPeriod), false, ""}, set{"cpu.cfs_quota_us", quota, false, ""},
				set{"cpu.shares", num(shares(lim.CPUMillis)), true, CPUWeight})
		}
	}
	if d.has(PIDs) && lim.PIDs > 0 {
		sets = append(sets, set{"pids.max", num(min(lim.PIDs, d.maxPIDs)), false, ""})
	}
	for _, s := range sets {
		err := write(filepath.Join(d.path, s.file), s.value)
		if err != nil && (!s.optional || !errors.Is(err, fs.ErrNotExist)) {
			return missing, fmt.Errorf("set limit: %w", err)
		}
		if err != nil && s.bounds != "" && (s.bounds != Swap || swaps()) {
			missing = append(missing, s.bounds)
		}
	}
	return missing, nil
}

// What a kernel may be unable to enforce.
const (
	Swap         = "swap"
	CPUWeight    = "cpu_weight"
	SocketMemory = "socket_memory"
)

// On v1 the buffers of TCP and UDP are in no counter of memory but in one of
// their own, and that one counts only in groups that have a limit: without it a
// task fills the machine's memory with data that it sends to itself. Together
// they are a quarter of the memory more.
const (
	tcpLimit       = "memory.kmem.tcp.limit_in_bytes"
	socketPart     = 4
	minSocketBytes = 1 << 20 // a few connections
)

// swaps says whether this machine swaps at all: without, there is nothing to
// limit. Only asked where the limit is missing. The first line is a heading.
var swaps = func() bool {
	b, err := os.ReadFile("/proc/swaps")
	return err != nil || strings.Count(string(b), "\n") > 1
}

// shares is a group's part of the CPUs where more is asked for than there is:
// as much as it reserves, of 1024 per CPU, within v1's bounds.
func shares(millis int64) int64 { return min(max(2, millis*1024/1000), 262_144) }

// weight maps v1's shares to v2's weight, 1 to 10,000, as systemd and runc do.
func weight(shares int64) int64 { return 1 + (shares-2)*9999/262_142 }

// Procs returns the files through which a process enters the group by writing
// "0". The kernel checks the rights of who opened them, not of who writes. They
// stay the group's.
func (g *Group) Procs() ([]*os.File, error) {
	for _, d := range g.dirs[len(g.procs):] {
		f, err := os.OpenFile(filepath.Join(d.path, "cgroup.procs"), os.O_WRONLY, 0)
		if err != nil {
			return nil, fmt.Errorf("open cgroup: %w", err)
		}
		g.procs = append(g.procs, f)
	}
	return g.procs, nil
}

// Dirs returns the group's directory in each hierarchy.
func (g *Group) Dirs() (dirs []string) {
	for _, d := range g.dirs {
		dirs = append(dirs, d.path)
	}
	return dirs
}

// PIDs lists the processes in the group.
func (g *Group) PIDs() ([]int, error) { return members(g.dirs[0].path) }

// CPU reads the CPU time used so far, and says whether the machine counts it.
func (g *Group) CPU() (time.Duration, bool) {
	for _, d := range g.dirs {
		if d.version == 2 {
			if us, ok := d.field("cpu.stat", "usage_usec"); ok {
				return time.Duration(us)*time.Microsecond - g.cpuBefore, true
			}
		}
		if d.has(CPUAcct) {
			if ns, ok := d.number("cpuacct.usage"); ok {
				return time.Duration(ns) - g.cpuBefore, true
			}
		}
	}
	return 0, false
}

// Usage reads the counters.
func (g *Group) Usage() Usage {
	var u Usage
	u.CPU, _ = g.CPU()
	for _, d := range g.dirs {
		if d.has(Memory) {
			d.memory(&u)
		}
	}
	u.PeakIsEarlier = g.peakBefore > 0 && u.MemoryPeakBytes <= g.peakBefore
	return u
}

func (d groupDir) memory(u *Usage) {
	if d.version == 2 {
		u.MemoryPeakBytes, _ = d.number(peakV2)
		u.OOMKills, _ = d.field("memory.events", "oom_kill")
	} else {
		u.MemoryPeakBytes, _ = d.number(peakV1)
		u.OOMKills, _ = d.field("memory.oom_control", "oom_kill")
	}
	u.HostOOM = u.OOMKills > 0 && !d.metLimit()
}

// metLimit says whether the group's own limit has ever kept memory from it. Where the
// machine does not tell, it has.
func (d groupDir) metLimit() bool {
	if d.version == 2 {
		n, ok := d.field("memory.events", "oom")
		return !ok || n > 0
	}
	// The files that count this, memory.failcnt and the like, say 0 on some kernels.
	limit, limited := d.number(limitV1)
	peak, ok := d.number(peakV1)
	swap, _ := d.number(swapPeakV1) // with swap; missing where that is not counted
	return !limited || !ok || max(peak, swap) > limit-nearLimit
}

// nearLimit is more than the kernel ever asks for at a time when it kills for it.
const nearLimit = 1 << 20

// KillAll kills every process in the group.
func (g *Group) KillAll() {
	defer g.thaw() // on v1 a frozen process cannot die
	for _, d := range g.dirs {
		if d.version == 2 && unix.Access(filepath.Join(d.path, "cgroup.kill"), unix.W_OK) == nil {
			_ = write(filepath.Join(d.path, "cgroup.kill"), "1")
			continue
		}
		killAll(d.path)
	}
}

// Remove removes the directories, waiting a moment for dying processes.
func (g *Group) Remove() error {
	var errs []error
	for _, f := range g.procs {
		f.Close()
	}
	for _, d := range g.dirs {
		d.closeCounters()
		errs = append(errs, removeDir(d.path, func(try int) {
			if try == slowDeath {
				g.ReleaseCPU()
			}
			killAll(d.path)
			g.thaw()
		}))
	}
	return errors.Join(errs...)
}

// slowDeath is the try, after some 10 ms, by which a group is usually empty whose
// processes died.
const slowDeath = 8
