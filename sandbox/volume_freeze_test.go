package sandbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/sandbox/internal/linux"
)

const (
	// The writer's file grows by a byte at a time, to 1 MB at most.
	writerScript = `i=0; while [ $i -lt 1000000 ]; do printf x >>/work/count; i=$((i + 1)); done`
	// stillFor is how long a frozen writer is watched.
	stillFor = 100 * time.Millisecond
)

// startWriter returns a sandbox that keeps writing to a volume, which is in memory if file is "".
func startWriter(t *testing.T, r *Runtime, file string) (*Sandbox, *Volume) {
	t.Helper()
	return startWriterWith(t, r, file, writerScript)
}

func startWriterWith(t *testing.T, r *Runtime, file, script string) (*Sandbox, *Volume) {
	t.Helper()
	v, err := NewMemoryVolume("", 16<<20)
	if file != "" {
		mustDo(t, err, v.Close())
		v, err = OpenVolume(t.Context(), file, 16<<20)
	}
	mustDo(t, err)
	spec := shell(script)
	spec.Overlay = &Overlay{Volume: v, Dirs: []string{"/work"}}
	s, _, _ := start(t, r, spec)
	t.Cleanup(func() {
		s.Kill(EndCancelled)
		s.Wait()
		v.Close()
	})
	awaitWrites(t, v)
	return s, v
}

func writtenTo(v *Volume) int64 {
	info, err := v.Upper().Stat("work/count")
	if err != nil {
		return 0
	}
	return info.Size()
}

func awaitWrites(t *testing.T, v *Volume) {
	t.Helper()
	before := writtenTo(v)
	eventually(t, "the writer goes on", func() bool { return writtenTo(v) > before })
}

// awaitStuckWriter returns once no signal can end the writer of a frozen volume on disk.
func awaitStuckWriter(t *testing.T, s *Sandbox, v *Volume) {
	t.Helper()
	if !v.onDisk {
		return // Freeze has waited for the pause
	}
	holdings, err := s.Holdings()
	mustDo(t, err)
	eventually(t, "the writer is stuck", func() bool {
		return slices.ContainsFunc(holdings.PIDs, func(pid int) bool {
			return strings.Contains(linux.ReadText(fmt.Sprintf("/proc/%d/stat", pid)), ") D ")
		})
	})
}

func onDiskAndInMemory(t *testing.T, test func(t *testing.T, file string)) {
	needRoot(t)
	t.Run("disk", func(t *testing.T) { test(t, filepath.Join(diskDir(t), "volume")) })
	t.Run("memory", func(t *testing.T) { test(t, "") })
}

// guards P17
func TestFreezeHoldsWriters(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	onDiskAndInMemory(t, func(t *testing.T, file string) {
		s, v := startWriter(t, testRuntime(t, 0), file)
		for range 2 {
			thaw, err := s.Freeze(v, time.Minute)
			mustDo(t, err)
			before := writtenTo(v)
			if file != "" { // readers and computation go on
				var out bytes.Buffer
				p, err := s.Exec(t.Context(), Command{Command: []string{"/usr/bin/head", "-c1", "/work/count"}, NoStdin: true})
				mustDo(t, err)
				if result := p.Wait(&out, io.Discard); out.String() != "x" {
					t.Errorf("a reader got %q: %+v", &out, result)
				}
			}
			time.Sleep(stillFor)
			if after := writtenTo(v); after != before {
				t.Errorf("%d writes during the freeze", after-before)
			}
			mustDo(t, thaw())
			awaitWrites(t, v)
		}
	})
}

// Some of these pauses meet the shell in a vfork.
func TestPauseWhileProgramsStart(t *testing.T) {
	s, v := startWriterWith(t, testRuntime(t, 0), "", `while :; do printf x >>/work/count; /bin/true; done`)
	for range 200 {
		thaw, err := s.Freeze(v, time.Minute)
		mustDo(t, err)
		mustDo(t, thaw())
		awaitWrites(t, v)
	}
}

func TestFreezeEndsByItself(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	onDiskAndInMemory(t, func(t *testing.T, file string) {
		s, v := startWriter(t, testRuntime(t, 0), file)
		thaw, err := s.Freeze(v, 500*time.Millisecond)
		if err == nil {
			awaitWrites(t, v)
			err = thaw()
		}
		if !errors.Is(err, ErrFreezeTimeout) {
			t.Errorf("after the timeout: %v", err)
		}

		thaw, err = s.Freeze(v, time.Hour)
		mustDo(t, err)
		awaitStuckWriter(t, s, v)
		s.Kill(EndCancelled)
		eventually(t, "the frozen sandbox ends", s.over)
		if err := thaw(); !errors.Is(err, ErrFreezeInterrupted) {
			t.Errorf("after a kill: %v", err)
		}
		if _, err := s.Freeze(v, time.Hour); !errors.Is(err, ErrFreezeInterrupted) {
			t.Errorf("after the end: %v", err)
		}
	})
}

func TestPauseHoldsTheNodesOwnChanges(t *testing.T) {
	s, v := startWriter(t, testRuntime(t, 0), "")
	thaw, err := s.Freeze(v, time.Minute)
	mustDo(t, err)
	began := make(chan struct{})
	go func() {
		s.BeginChange()()
		close(began)
	}()
	select {
	case <-began:
		t.Error("a change began during the pause")
	case <-time.After(stillFor):
	}
	mustDo(t, thaw())
	<-began
}

func TestOnlyAVolumesOwnDeviceIsFrozen(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	needRoot(t)
	var volumes []*Volume
	for range 2 {
		v, err := OpenVolume(t.Context(), filepath.Join(diskDir(t), "volume"), 16<<20)
		mustDo(t, err)
		defer v.Close()
		volumes = append(volumes, v)
	}
	mustDo(t, volumes[0].checkDevice())
	if err := (&Volume{dir: volumes[1].dir, image: volumes[0].image}).checkDevice(); err == nil {
		t.Error("another volume's device passed")
	}
}

// frozenNode is what the process of TestDeadNodeLeavesNothingFrozen reports.
type frozenNode struct {
	Parent  string
	ID      string
	Sandbox []int
	Guard   int
}

func childProcesses() (pids []int) {
	lists, _ := filepath.Glob("/proc/self/task/*/children")
	for _, list := range lists {
		for field := range strings.FieldsSeq(linux.ReadText(list)) {
			pid, _ := strconv.Atoi(field)
			pids = append(pids, pid)
		}
	}
	return pids
}

// runFrozenNode freezes a volume, and renews its lease until it is killed or stopped.
func runFrozenNode(t *testing.T, file string) {
	report := frozenNode{Parent: newParent()}
	r, err := newRuntime(Config{CgroupParent: report.Parent}, 0)
	mustDo(t, err)
	s, v := startWriter(t, r, file)
	holdings, err := s.Holdings()
	mustDo(t, err)
	report.ID = s.id
	report.Sandbox = holdings.PIDs
	others := childProcesses()
	thaw, err := s.Freeze(v, time.Minute)
	mustDo(t, err)
	// The garbage collector would close the guard's socket, which ends the freeze.
	defer runtime.KeepAlive(thaw)
	report.Guard = slices.DeleteFunc(childProcesses(), func(pid int) bool { return slices.Contains(others, pid) })[0]
	awaitStuckWriter(t, s, v)
	r.Extend(2 * time.Second)
	mustDo(t, r.launcher.hold(r.holdUntil.Load())) // Extend only queues it, and the node may be stopped at once
	mustDo(t, json.NewEncoder(os.Stdout).Encode(report))
	for range 600 {
		r.Extend(2 * time.Second)
		time.Sleep(100 * time.Millisecond)
	}
}

// restartBesideStuckWriter follows the order of a node, which thaws after it has removed old cgroups.
func restartBesideStuckWriter(t *testing.T, frozen frozenNode, file string) {
	r, err := newRuntime(Config{CgroupParent: frozen.Parent}, 0)
	mustDo(t, err)
	if _, err := r.RemoveStale(); !errors.Is(err, unix.EBUSY) {
		t.Errorf("remove the stuck writer's cgroup: %v", err)
	}
	if err := ThawVolumes([]string{file}); !errors.Is(err, errStillFlushing) {
		mustDo(t, err)
	}
	spec := shell("true")
	spec.ID = frozen.ID // so its cgroup would get the name of the one that is left
	wantExit(t, runSpec(t, r, spec), 0)
	wantGone(t, frozen.Sandbox)
	mustDo(t, r.Close())
}

// guards P3
func TestDeadNodeLeavesNothingFrozen(t *testing.T) {
	const fileEnv = "HOLDFAST_FROZEN_VOLUME"
	if file, isNode := os.LookupEnv(fileEnv); isNode {
		runFrozenNode(t, file)
		return
	}
	for _, fault := range []string{"killed", "stopped", "killed with its guard"} {
		t.Run(fault, func(t *testing.T) {
			onDiskAndInMemory(t, func(t *testing.T, file string) {
				node := exec.Command(os.Args[0], "-test.run=^TestDeadNodeLeavesNothingFrozen$")
				node.Env = append(os.Environ(), fileEnv+"="+file)
				out, err := node.StdoutPipe()
				mustDo(t, err, node.Start())
				var frozen frozenNode
				err = json.NewDecoder(out).Decode(&frozen)
				defer func() {
					_ = node.Process.Kill()
					_ = node.Wait()
					succeed(t, frozen.Parent)
				}()
				mustDo(t, err)

				began := time.Now()
				switch fault {
				case "killed":
					mustDo(t, node.Process.Kill())
				case "stopped":
					mustDo(t, node.Process.Signal(unix.SIGSTOP))
				default:
					mustDo(t, unix.Kill(frozen.Guard, unix.SIGKILL), node.Process.Kill())
					_, _ = node.Process.Wait()
					if file != "" {
						time.Sleep(stillFor)
						if !slices.ContainsFunc(frozen.Sandbox, func(pid int) bool { return !ended(pid) }) {
							t.Error("no writer is stuck, so this shows nothing")
						}
						restartBesideStuckWriter(t, frozen, file)
					}
					succeed(t, frozen.Parent)
				}
				wantGone(t, append(frozen.Sandbox, frozen.Guard))
				if took := time.Since(began); took > 45*time.Second {
					t.Errorf("only the timeout ended the freeze, after %s", took)
				}
				if file != "" && fault != "stopped" {
					mustDo(t, CheckVolume(t.Context(), file))
				}
			})
		})
	}
}

func TestVolumeKeepsNanoseconds(t *testing.T) {
	needRoot(t)
	dir := diskDir(t)
	// As e2fsprogs before 1.46.4 has it for small file systems.
	config := "[defaults]\ninode_size = 128\n[fs_types]\next4 = {\nfeatures = has_journal,extent\n}\nsmall = {\ninode_size = 128\n}\n"
	mustDo(t, os.WriteFile(dir+"/mke2fs.conf", []byte(config), 0o600))
	t.Setenv("MKE2FS_CONFIG", dir+"/mke2fs.conf")
	v, err := OpenVolume(t.Context(), dir+"/volume", 13<<20) // no other test has formatted this size
	mustDo(t, err)
	defer v.Close()
	at := time.Unix(1700000000, 123456789)
	mustDo(t, v.Upper().Chtimes(".", at, at))
	if info, err := v.Upper().Stat("."); err != nil || !info.ModTime().Equal(at) {
		t.Errorf("got %v, %v", info.ModTime(), err)
	}
}

// nest makes a chain of directories, each with a link to its parent.
func nest(t *testing.T, root *os.Root, depth int) {
	dir, err := root.OpenRoot(".")
	for i := 0; err == nil && i < depth; i++ {
		mustDo(t, dir.Mkdir("d", 0o755), dir.Symlink("..", fmt.Sprint("link", i)))
		parent := dir
		dir, err = parent.OpenRoot("d")
		parent.Close()
	}
	mustDo(t, err, dir.Close())
}

// withFewDescriptors calls f while this process can open about 200 more files.
func withFewDescriptors(t *testing.T, f func()) {
	open, err := os.ReadDir("/proc/self/fd")
	var limit unix.Rlimit
	mustDo(t, err, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
	mustDo(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: uint64(len(open) + 200), Max: limit.Max}))
	defer func() { mustDo(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &limit)) }()
	f()
}

func TestRemoveTreeNeedsFewDescriptors(t *testing.T) {
	needRoot(t)
	v, err := NewMemoryVolume("", 32<<20)
	mustDo(t, err)
	defer v.Close()
	root := v.Upper()
	mustDo(t, root.MkdirAll("kept/wide", 0o755), root.WriteFile("kept/file", nil, 0o644))
	for i := range 200 {
		mustDo(t, root.MkdirAll(fmt.Sprint("kept/wide/", i, "/sub"), 0o755))
	}
	wide, err := root.OpenRoot("kept/wide")
	mustDo(t, err)
	defer wide.Close()
	nest(t, wide, 1500)
	withFewDescriptors(t, func() { mustDo(t, RemoveTree(root, "kept/wide"), RemoveTree(root, "kept/missing")) })
	dir, err := root.Open("kept")
	mustDo(t, err)
	defer dir.Close()
	if left, _ := dir.Readdirnames(-1); !slices.Equal(left, []string{"file"}) {
		t.Errorf("left %q", left)
	}
}
