package scenario

import (
	"time"

	"holdfast/internal/units"
)

// Scenario is one file.
type Scenario struct {
	Name     string   `yaml:"name,omitempty" json:"name"`
	About    string   `yaml:"about,omitempty" json:"about"`
	Guards   []string `yaml:"guards,omitempty" json:"guards"` // promises: P1 to P19
	Seed     uint64   `yaml:"seed,omitempty" json:"seed"`     // 0: the runner draws one and says which
	Tiers    []Tier   `yaml:"tiers,omitempty" json:"tiers"`   // default: every tier that has one of the faults
	Cluster  Cluster  `yaml:"cluster,omitempty" json:"cluster"`
	Workload Workload `yaml:"workload,omitempty" json:"workload"`
	Steady   Steady   `yaml:"steady,omitempty" json:"steady"`
	Schedule []Step   `yaml:"schedule,omitempty" json:"schedule"`
	Random   *Random  `yaml:"random,omitempty" json:"random"` // beside or instead of the schedule
	Bounds   Bounds   `yaml:"bounds,omitempty" json:"bounds"`
	Stop     Stop     `yaml:"stop,omitempty" json:"stop"`
}

// Tier is where a scenario runs.
type Tier string

// The tiers.
const (
	Sim     Tier = "sim"     // T0: a simulated cluster under synctest
	Live    Tier = "live"    // T1 and T2: processes of the shipped binary on this machine
	Gameday Tier = "gameday" // T3: a real cluster, by orders to the guardians of its nodes
)

// Cluster is what runs before the first fault.
type Cluster struct {
	Nodes  int               `yaml:"nodes,omitempty" json:"nodes"`   // default 3
	Config string            `yaml:"config,omitempty" json:"config"` // text of every node's configuration file; live only
	Env    map[string]string `yaml:"env,omitempty" json:"env"`       // further environment of every node; live only
	// Disk is the size of each node's own file system, if a fault needs one;
	// default 384 MiB, of which
	// only what is used is taken from the host's disk.
	DiskMiB int `yaml:"disk_mib,omitempty" json:"disk_mib"`
	// Draw lets a simulation draw time-outs, batch sizes and thresholds from
	// the seed; default true.
	Draw *bool `yaml:"draw,omitempty" json:"draw"`
	// Workers are worker-only nodes in addition to Nodes, for Workload.Files; live only.
	Workers int `yaml:"workers,omitempty" json:"workers,omitempty"`
	// ServerLink and WorkerLink limit each host's link during the fault phase; live only.
	ServerLink HostLink `yaml:"server_link,omitempty" json:"server_link,omitzero"`
	WorkerLink HostLink `yaml:"worker_link,omitempty" json:"worker_link,omitzero"`
}

// Workload is the load, and what is recorded of it.
type Workload struct {
	For     Duration       `yaml:"for,omitempty" json:"for"`         // length of the part with faults; default 30s
	Clients int            `yaml:"clients,omitempty" json:"clients"` // recording clients; default 4
	Rate    float64        `yaml:"rate,omitempty" json:"rate"`       // operations per second of all clients together; default 40
	Mix     map[string]int `yaml:"mix,omitempty" json:"mix"`         // weights by operation, see Operations
	Tasks   map[string]int `yaml:"tasks,omitempty" json:"tasks"`     // weights by kind, see TaskKinds
	Prober  Prober         `yaml:"prober,omitempty" json:"prober"`
	Users   int            `yaml:"users,omitempty" json:"users,omitempty"` // who sign in and use secrets, uploads and jobs; live only
	// Counters are processes in gVisor workspaces that are paused, forked and drained; live only.
	Counters int   `yaml:"counters,omitempty" json:"counters,omitempty"`
	Files    Files `yaml:"files,omitempty" json:"files,omitzero"`
	// Devices is a number of tasks that compete for stand-ins for GPUs; live only.
	Devices int `yaml:"devices,omitempty" json:"devices,omitempty"`
	// Appenders is a number of jobs that append to a shared directory; live only.
	Appenders int `yaml:"appenders,omitempty" json:"appenders,omitempty"`
	// Drill is an operator's procedure that follows the run, while jobs append to a shared directory; see DrillWorkers.
	Drill string `yaml:"drill,omitempty" json:"drill,omitempty"`
	// Preemptible is a number of such tasks, which a stream of ordinary ones preempts; live only.
	Preemptible int `yaml:"preemptible,omitempty" json:"preemptible,omitempty"`
}

// Prober writes to every node, whether or not the last write was answered.
type Prober struct {
	Every   Duration `yaml:"every,omitempty" json:"every"`     // default 50ms
	Timeout Duration `yaml:"timeout,omitempty" json:"timeout"` // default 200ms
}

// Operations are what a recording client does.
var Operations = []string{
	"submit", "batch", "get", "stale", "list", "cancel", "wait",
	"twice",   // one write under one key, sent to two nodes
	"abandon", // a write whose client does not wait for the answer
}

// DefaultMix is the workload's mix where a scenario gives none.
var DefaultMix = map[string]int{"submit": 50, "batch": 5, "get": 20, "stale": 8, "list": 4, "cancel": 5, "wait": 2, "twice": 3, "abandon": 3}

// TaskKinds are the tasks that the load submits. All but "cheap" write every
// attempt's effects to the ledger.
var TaskKinds = []string{
	"cheap",    // never runs: no node fits, and it expires
	"effect",   // takes effect and succeeds at once
	"long",     // takes effect for two seconds
	"flaky",    // fails once and may be retried
	"hopeless", // fails more often than it may be retried
	"deadline", // would take effect for longer than its run time-out, and than a lease
	"stubborn", // the same, and ignores SIGTERM
}

// DefaultTasks are the workload's tasks where a scenario gives none. Each that runs
// costs some processes: more of them, and two cores have no time left to answer.
var DefaultTasks = map[string]int{"cheap": 80, "effect": 10, "long": 3, "flaky": 3, "hopeless": 1, "deadline": 2, "stubborn": 1}

// Steady is the hypothesis: what must hold before the first fault and again
// after the last heal.
type Steady struct {
	For      Duration `yaml:"for,omitempty" json:"for"`             // default 2s
	Within   Duration `yaml:"within,omitempty" json:"within"`       // time to get there; default 60s
	MinRate  float64  `yaml:"min_rate,omitempty" json:"min_rate"`   // acknowledged writes per second; default a quarter of the rate
	MaxError float64  `yaml:"max_error,omitempty" json:"max_error"` // share of probes without an answer; default 0.05
	MaxPause Duration `yaml:"max_pause,omitempty" json:"max_pause"` // between acknowledged writes; default 1s
	After    Duration `yaml:"after,omitempty" json:"after"`         // all must go well for so long after the last heal; default 60s
}

// Step is one fault: a fixed one of the schedule, or a choice of Random.
type Step struct {
	At     Duration `yaml:"at,omitempty" json:"at"`         // since the load is steady; schedule only
	Fault  string   `yaml:"fault,omitempty" json:"fault"`   // see Faults
	On     Target   `yaml:"on,omitempty" json:"on"`         // default: the fault's
	For    Duration `yaml:"for,omitempty" json:"for"`       // until the heal; default: the fault's
	With   Params   `yaml:"with,omitempty" json:"with"`     // the fault's parameters
	Weight int      `yaml:"weight,omitempty" json:"weight"` // random only; default 1
}

// Random draws steps until the load ends.
type Random struct {
	Every  Duration `yaml:"every,omitempty" json:"every"`     // from one beginning to the next; default 5s
	Jitter Duration `yaml:"jitter,omitempty" json:"jitter"`   // up to this much later
	AtOnce int      `yaml:"at_once,omitempty" json:"at_once"` // most faults at a time; default 1
	Pick   []Step   `yaml:"pick,omitempty" json:"pick"`
}

// Bounds must hold. Safety is not among them: it always must.
type Bounds struct {
	// NoWrites is the longest time in which no node acknowledged a probe while
	// a majority could have.
	NoWrites Duration `yaml:"no_writes,omitempty" json:"no_writes"` // default 10s
	// FailoverP99 bounds the time from a fault to the next acknowledged write,
	// over the faults of one kind.
	FailoverP99 Duration `yaml:"failover_p99,omitempty" json:"failover_p99"`
	// Elections is how often the leader may change; not given: any number.
	Elections *int `yaml:"elections,omitempty" json:"elections"`
	// Lost is how many attempts may end because of their node; not given: any
	// number.
	Lost *int `yaml:"lost,omitempty" json:"lost"`
	// Named is how soon the cluster's status must name a fault that does harm.
	Named Duration `yaml:"named,omitempty" json:"named,omitempty"` // default 60s
	// Recover is the time from the last heal to the steady state.
	Recover Duration `yaml:"recover,omitempty" json:"recover"` // default 60s
	// Finish is the time in which all of Workload.Files must succeed; default Workload.For.
	Finish Duration `yaml:"finish,omitempty" json:"finish,omitempty"`
	// SentRatio bounds the bytes that nodes send meanwhile, over those that the files need; 0: any.
	SentRatio float64 `yaml:"sent_ratio,omitempty" json:"sent_ratio,omitempty"`
	// Below these the run shows nothing, and its verdict is "inconclusive".
	MinAcknowledged int `yaml:"min_acknowledged,omitempty" json:"min_acknowledged"` // default 20
	MinBites        int `yaml:"min_bites,omitempty" json:"min_bites"`               // default 1 if there are faults
}

// Stop ends a run early.
type Stop struct {
	After Duration `yaml:"after,omitempty" json:"after"` // the whole run; default 10m and twice the load
}

// Duration is a time.Duration that is a Go duration string in YAML.
type Duration time.Duration

// D is the plain duration.
func (d Duration) D() time.Duration { return time.Duration(d) }

func (d Duration) String() string { return time.Duration(d).String() }

// UnmarshalText reads "1.5s".
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := units.ParseDuration(string(b))
	*d = Duration(v)
	return err
}

// MarshalText writes the string form.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }
