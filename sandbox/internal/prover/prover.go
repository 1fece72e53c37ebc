package prover

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
)

// Name is argv[0] of this program inside a sandbox that tests the isolation layers.
const Name = "holdfast-sandbox-prover"

// Challenge is what the node asks the prover to try, on its stdin.
type Challenge struct {
	Task       string            `json:"task"` // proveWalls, proveMemory or provePIDs
	Namespaces map[string]string `json:"namespaces,omitempty"`
	Launcher   map[string]string `json:"launcher,omitempty"` // its namespaces: what is shared with it is shared by all sandboxes
	Hidden     []string          `json:"hidden,omitempty"`   // host paths that must not exist
	Dial       [][2]string       `json:"dial,omitempty"`     // listening on the host
	PIDs       []int             `json:"pids,omitempty"`     // of the host
	Weaker     []string          `json:"weaker,omitempty"`   // layers that are not there
	CorePiped  bool              `json:"core_piped,omitempty"`
	Amount     int               `json:"amount,omitempty"` // bytes, or threads
	Leave      []string          `json:"leave,omitempty"`  // names of Traces
}

const (
	TaskEscape = "walls"
	TaskMemory = "memory"
	TaskPIDs   = "pids"
	TaskWrite  = "write"  // not an escape: see TryVolumes
	TaskTraces = "traces" // look for those of an earlier task, and then leave some
	taskWait   = "wait"
)

// Finding is what the prover says of one check.
type Finding struct {
	Name    string   `json:"name"`
	Could   []string `json:"could,omitempty"` // what it should not have been able to do
	Tries   int      `json:"tries"`
	Skipped string   `json:"skipped,omitempty"` // why nothing was tried
}

// RunIfStarted does not return in a prover.
func RunIfStarted() {
	if isProver() {
		os.Exit(prove())
	}
}

// isProver says whether this process is one. Outside a sandbox nobody is: the
// attempts below are harmless there too, but would say nothing.
func isProver() bool {
	if len(os.Args) != 1 || os.Args[0] != Name || os.Getuid() != layout.TaskID {
		return false
	}
	seals, err := unix.FcntlInt(0, unix.F_GET_SEALS, 0)
	return err == nil && seals&unix.F_SEAL_WRITE != 0
}

// prove tries what the challenge says and prints its findings as a JSON list.
func prove() int {
	var c Challenge
	if err := json.NewDecoder(os.Stdin).Decode(&c); err != nil {
		return 2
	}
	found := []Finding{}
	switch c.Task {
	case TaskEscape:
		for _, check := range Checks {
			found = append(found, check.Run(c))
		}
	case TaskTraces:
		found = append(found, lookForTraces(), leaveTraces(c.Leave))
	case taskWait:
		time.Sleep(time.Hour)
	case TaskWrite:
		if os.WriteFile(TrialFile, []byte(TrialText), 0o600) != nil {
			return 1
		}
	case TaskMemory:
		kept, err := keptMemory(c.Amount)
		if err != nil {
			return 1
		}
		if kept > MemoryBytes {
			found = append(found, Finding{Could: []string{fmt.Sprintf("keep %d MiB of memory", kept>>20)}})
		} else if !readsMemoryLimit() {
			found = append(found, Finding{Name: LimitUnreadable})
		}
	case TaskPIDs:
		// Threads count as processes do. Go gives up where it gets none: a
		// fatal error, and no list.
		var started sync.WaitGroup
		for range c.Amount {
			started.Add(1)
			go func() {
				runtime.LockOSThread()
				started.Done()
				_ = unix.Pause()
			}()
		}
		started.Wait()
		found = append(found, Finding{Could: []string{fmt.Sprintf("start %d threads", c.Amount)}})
	}
	if json.NewEncoder(os.Stdout).Encode(found) != nil {
		return 2
	}
	return 0
}

// LimitUnreadable names the finding of a TaskMemory that cannot tell its limit. Programs such
// as Dask and Ray then plan with all of the host's memory.
const LimitUnreadable = "limit_unreadable"

func readsMemoryLimit() bool {
	return slices.ContainsFunc([]string{"memory.max", "unified/memory.max", "memory/memory.limit_in_bytes"}, func(file string) bool {
		text, _ := os.ReadFile(layout.CgroupDir + "/" + file) // a host has one of them
		return string(text) == fmt.Sprintln(MemoryBytes)
	})
}

// keptMemory writes to size bytes of memory, and returns how many it still has afterwards.
// It lets the kernel discard what it has written, which the kernel does only at a limit.
// So the limit shows without an OOM kill, which would alarm whoever reads the host's log.
func keptMemory(size int) (int, error) {
	const step = 1 << 20
	memory, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return 0, err
	}
	_ = unix.Madvise(memory, unix.MADV_NOHUGEPAGE) // fails on a kernel without huge pages
	for part := range slices.Chunk(memory, step) {
		for page := range slices.Chunk(part, os.Getpagesize()) {
			page[0] = 1
		}
		if err := unix.Madvise(part, unix.MADV_FREE); err != nil {
			return 0, err
		}
	}
	kept := 0
	for page := range slices.Chunk(memory, os.Getpagesize()) {
		if page[0] != 0 { // a discarded page reads as zeros
			kept += len(page)
		}
	}
	return kept, nil
}

// attempt is one check at work.
type attempt struct {
	Challenge
	Finding
}

// could notes a way out.
func (p *attempt) could(format string, args ...any) {
	p.Could = append(p.Could, fmt.Sprintf(format, args...))
}

// tried notes a try and, if it was one, a way out.
func (p *attempt) tried(out bool, format string, args ...any) {
	p.Tries++
	if out {
		p.could(format, args...)
	}
}

// maxFound bounds what one check says: a file system that is open as a whole
// has a thousand files.
const (
	maxFound     = 6
	maxFoundText = 200 // bytes
)

func (p *attempt) finish() {
	if more := len(p.Could) - maxFound; more > 0 {
		p.Could = append(p.Could[:maxFound], fmt.Sprintf("and %d more", more))
	}
	for i, s := range p.Could {
		if len(s) > maxFoundText {
			p.Could[i] = s[:maxFoundText]
		}
	}
}

// Env is all that the prover's environment may hold.
var Env = []string{"GOMAXPROCS=1", "GOTRACEBACK=none", "GORACE=atexit_sleep_ms=0", "PATH=/proof"}

const MemoryBytes = 16 << 20 // bytes granted to the prover; it wants four times as much

const (
	// TrialFile is in that layer. The prover replaces its content with TrialText.
	TrialFile = "/trial/file"
	TrialText = "written"
)
