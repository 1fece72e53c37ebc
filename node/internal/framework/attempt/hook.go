package attempt

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/devices"
	"holdfast/sandbox"
)

// DefaultPath is the PATH of a task that gets none from its spec or its image.
const DefaultPath = "/usr/local/bin:/usr/bin:/bin:/usr/local/sbin:/usr/sbin:/sbin:/usr/local/go/bin"

// Mounts watches the file systems behind an attempt's mounts.
type Mounts interface {
	// Hung names one that did not respond at the last look, a few seconds ago, or is empty.
	Hung() string
	// Await returns nil once all have responded. If ctx ends first, it names one that has not.
	Await(ctx context.Context) error
}

// Attempt is one run of a task on this node.
type Attempt struct {
	worker.Run
	Host *feature.Host // its State is nil on a node without a replica

	// Hooks may change what the sandbox is started with.
	Sandbox sandbox.Spec
	Streams sandbox.Streams
	Memory  *Memory // nil starts from the files
	// Booted is a sandbox that already runs on the files of Sandbox.Overlay, or nil. Its hook closes it.
	Booted *sandbox.Booted

	// KeptVolume is the emptied volume of a sandbox that is parked, or that the attempt's batch has running, or nil.
	KeptVolume *sandbox.Volume
	// Holds may begin with those of a parked sandbox.
	Holds Holds

	// Mounts is nil without a mount of the host's.
	Mounts Mounts

	// Traffic returns the egress proxy's totals so far. It is nil without a proxy.
	Traffic func() []fsm.HostTraffic
	// Outside sends a request to one of the attempt's hosts, under the proxy's rules and
	// limits but without its credentials. It is nil without a proxy.
	Outside http.RoundTripper
	// Connections describes those that the sandbox has to the outside. It is nil without a proxy.
	Connections func() Connections

	preparing atomic.Bool // its hooks are running
	arrival   arrival
	devices   *devices.Grant

	started  []func(sandbox.Instance)
	judges   []func(*worker.Exit)
	finish   []func(context.Context, *worker.Exit)
	uploads  []upload
	cleanups []func()
	notes    map[string]func() []byte
}

// Copy returns an attempt with all that the hooks have given this one.
func (a *Attempt) Copy() *Attempt {
	return &Attempt{
		Run: a.Run, Host: a.Host, Sandbox: a.Sandbox, Streams: a.Streams, Memory: a.Memory, Booted: a.Booted,
		KeptVolume: a.KeptVolume, Holds: a.Holds, Mounts: a.Mounts, Traffic: a.Traffic, Outside: a.Outside, Connections: a.Connections,
		started: a.started, judges: a.judges, finish: a.finish, cleanups: a.cleanups, notes: a.notes, devices: a.devices,
	}
}

// Connections is what an attempt would lose if its proxy closed.
type Connections struct {
	Open int
	// InUseUntil is when the last of them, open or not, ceases to count as in use unless more happens.
	InUseUntil time.Time
	// LullFrom is no later. From then on, every response is probably complete.
	LullFrom time.Time
}

// Hook prepares an attempt, and must return at once for a spec that does not use
// its feature. An *Outage postpones the attempt, and a *worker.SpecError fails it. After
// any other error it is lost and may run elsewhere. ctx covers only the start.
type Hook func(ctx context.Context, a *Attempt) error

// SetEnv sets a variable in the sandbox, replacing any earlier value.
func (a *Attempt) SetEnv(name, value string) {
	a.Sandbox.Env = slices.DeleteFunc(a.Sandbox.Env, func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
	a.Sandbox.Env = append(a.Sandbox.Env, name+"="+value)
}

// OnStart calls f once the sandbox runs. f must not block.
func (a *Attempt) OnStart(f func(sandbox.Instance)) { a.started = append(a.started, f) }

// OnExit calls f before all OnFinish callbacks. It may fail a command that has succeeded, so
// that none of those publishes its files.
func (a *Attempt) OnExit(f func(*worker.Exit)) { a.judges = append(a.judges, f) }

// FailsAtLimits reports whether the attempt fails if one of its processes runs into a limit.
func (a *Attempt) FailsAtLimits() bool { return a.Spec.Workspace == "" && !a.Spec.TolerateLimits }

// WithTolerateAdvice completes the message of a command that has failed only because it reached a limit.
func (a *Attempt) WithTolerateAdvice(message string) string {
	if a.Spec.Slurm != nil { // sbatch has no such option
		return message
	}
	return message + "; " + sandbox.TolerateAdvice
}

// OnFinish calls f after the sandbox has ended and before its result, which f may
// change, is reported. The context ends if the worker kills the attempt, as when
// it loses its lease; otherwise f must bound its own time. What waits for the servers belongs in Upload.
func (a *Attempt) OnFinish(f func(context.Context, *worker.Exit)) { a.finish = append(a.finish, f) }

// Defer calls f last, even if the sandbox never started.
func (a *Attempt) Defer(f func()) { a.cleanups = append(a.cleanups, f) }

// Holds has the functions that release what a sandbox has mounted, by the thing that each holds.
type Holds map[any]func()

// Release calls them all.
func (h Holds) Release() {
	for _, release := range h {
		release()
	}
}

// Hold is Defer for something that the sandbox mounts, and needs for as long as it is parked.
// If that is held already, it calls release at once.
func (a *Attempt) Hold(mounted any, release func()) {
	if a.Holds[mounted] != nil {
		release()
		return
	}
	if a.Holds == nil {
		a.Holds = Holds{}
	}
	a.Holds[mounted] = release
}

// Prepare runs the hooks. The executor must call Close whatever the outcome.
func (a *Attempt) Prepare(ctx context.Context, hooks []Hook) error {
	a.preparing.Store(true)
	defer a.preparing.Store(false)
	for _, hook := range hooks {
		if err := hook(ctx, a); err != nil {
			return err
		}
	}
	return nil
}

// Started runs the OnStart callbacks.
func (a *Attempt) Started(sb sandbox.Instance) {
	for _, f := range a.started {
		f(sb)
	}
}

// Finish runs the OnExit callbacks, then those of OnFinish, newest first, and then their uploads.
func (a *Attempt) Finish(ctx context.Context, exit *worker.Exit) {
	for _, f := range a.judges {
		f(exit)
	}
	for _, f := range slices.Backward(a.finish) {
		began := time.Now()
		f(ctx, exit)
		exit.StoreTime += time.Since(began)
	}
	a.sendUploads(ctx, exit)
}

// Detach takes the deferred functions from Close, for a sandbox that outlives the attempt.
func (a *Attempt) Detach() (cleanUp func()) {
	heir := &Attempt{cleanups: a.cleanups, Holds: a.Holds}
	a.cleanups, a.Holds = nil, nil
	return heir.Close
}

// Close runs the deferred functions, newest first, and releases the Holds.
func (a *Attempt) Close() {
	for _, f := range slices.Backward(a.cleanups) {
		f()
	}
	a.Holds.Release()
}
