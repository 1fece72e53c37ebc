package devices

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/internal/lazyregexp"
	"holdfast/sandbox"
)

// maxTrialOutput is how much of the end of a program's output a Trial keeps.
const maxTrialOutput = 4 << 10

// Trial is what a program did in a sandbox with one unit.
type Trial struct {
	Unit   string
	InUse  bool // a task has the unit, so nothing was run
	Result sandbox.Result
	Output string
	// Lacking are the paths that the program could not use, although the host has them.
	Lacking []sandbox.FailedPath
}

// openEach is the program without a choice.
const openEach = `for node; do (exec <"$node") && echo "opened $node" || failed=1; done; exit ${failed:-0}`

// Try runs a sandbox with each unit in turn. Without a command it opens the unit's nodes. The faults
// include the sandboxes that could not start. begin is told the name of each unit.
func Try(ctx context.Context, rt *sandbox.Runtime, config Config, spec sandbox.Spec, begin func(unit string)) (trials []Trial, faults []Fault, err error) {
	offers, err := config.offers()
	if err != nil {
		return nil, nil, err
	}
	inv := scan(offers, config)
	for _, u := range inv.units {
		begin(u.name)
		claims, err := rt.DeviceClaims()
		if err != nil {
			return nil, nil, err
		}
		if u.countIn(claims) >= u.slots {
			trials = append(trials, Trial{Unit: u.name, InUse: true})
			continue
		}
		trial, err := inv.try(ctx, rt, u, spec)
		if ctx.Err() != nil {
			return nil, nil, ctx.Err()
		}
		if err != nil {
			inv.fail(u.name, err)
			continue
		}
		trials = append(trials, trial)
	}
	return trials, inv.faults, nil
}

func (inv *inventory) try(ctx context.Context, rt *sandbox.Runtime, u *unit, spec sandbox.Spec) (Trial, error) {
	grant := newGrant(inv.host.root, []*unit{u}, rt.CanPinOOMScore())
	spec.ID = fmt.Sprint("device-", slices.Index(inv.units, u))
	spec.Devices = grant.Devices
	spec.Env = grant.Environ(spec.Env)
	if len(spec.Command) == 0 {
		spec.Command = []string{"/bin/sh", "-c", openEach, "sh"}
		for _, n := range u.nodes {
			spec.Command = append(spec.Command, n.Path)
		}
	}
	output := new(tail)
	result, failed, err := rt.Trace(ctx, spec, sandbox.Streams{Stdout: output, Stderr: output})
	failed = slices.DeleteFunc(failed, func(f sandbox.FailedPath) bool { return !isLack(f) || inv.isOfAnother(f.Path, u) })
	return Trial{Unit: u.name, Result: result, Output: output.String(), Lacking: failed}, err
}

// ownPaths differ between the host and every sandbox.
var ownPaths = lazyregexp.New(`^/(tmp|dev/shm|dev/tty|proc/(self|thread-self|\d+))(/|$)`)

// isLack reports whether a failure may be the sandbox's doing. Programs look for many files that are nowhere.
func isLack(f sandbox.FailedPath) bool {
	switch f.Err {
	case unix.ENOENT:
		_, err := os.Stat(f.Path)
		return err == nil && !ownPaths.MatchString(f.Path)
	case unix.ENXIO:
		return !ownPaths.MatchString(f.Path)
	}
	return slices.Contains([]unix.Errno{unix.EACCES, unix.EPERM, unix.EROFS, unix.ENODEV}, f.Err)
}

// isOfAnother reports whether a path is a node that only other units have, which is meant to be absent.
func (inv *inventory) isOfAnother(path string, own *unit) bool {
	has := func(u *unit) bool {
		return slices.ContainsFunc(u.nodes, func(n sandbox.DeviceNode) bool { return n.Path == path })
	}
	return !has(own) && slices.ContainsFunc(inv.units, has)
}

// tail keeps the end of what is written to it.
type tail struct {
	mu   sync.Mutex
	text []byte
}

func (t *tail) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, b...)
	t.text = t.text[max(0, len(t.text)-maxTrialOutput):]
	return len(b), nil
}

func (t *tail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.text)
}
