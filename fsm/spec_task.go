package fsm

import (
	"slices"
	"time"
)

// TaskState is where a task is in its life. Queued and Running can change;
// the other four are terminal and never change again.
type TaskState uint8

// The states of a task. The numbers are part of the log and snapshot formats.
const (
	Queued TaskState = iota + 1
	Running
	Succeeded
	Failed
	Cancelled
	Expired
)

// Terminal reports whether the state can never change again.
func (s TaskState) Terminal() bool { return s >= Succeeded }

// EndReason says why an attempt, or the task without an attempt, ended.
type EndReason uint8

// The reasons. The numbers are part of the log and snapshot formats.
const (
	EndNone         EndReason = iota
	EndExit                   // the command exited by itself: ExitCode holds its status
	EndSignal                 // a signal that was not ours ended it
	EndTimeout                // the run timeout
	EndOutOfMemory            // the memory limit
	EndCancelled              // a client's cancel
	EndLost                   // the worker was lost, or could not renew its lease
	EndQueueTimeout           // waited longer than the queue timeout
	EndStartFailed            // the sandbox could not start the command
	EndShutdown               // the worker was stopped and its grace was over
	EndCPUTime                // the limit of CPU time
	EndOutputLimit            // more output than its limit, where the spec says that this ends it
	EndDiskLimit              // it failed with its scratch folder full
	EndPostponed              // see PostponeAttempt; it ends no task, and no worker reports it
	EndPreempted              // other work needed its capacity; it ends only a Slurm job that must not run again
	EndRequeued               // its command or a RequeueTasks asked for another attempt; it ends no task

	lastReason = EndDiskLimit
)

// OnLost is what happens to a task when its worker is lost.
type OnLost uint8

// The choices. The zero value is retry, unless MustNotRepeat forbids that.
const (
	OnLostRetry OnLost = iota
	OnLostFail
)

// Placement chooses among workers that fit.
type Placement uint8

// The choices; the zero value is spread.
const (
	Spread Placement = iota
	Pack
	Auto // from PackingLevel, where it is the default
)

// Operator compares a node's label with a constraint's values.
type Operator uint8

// The operators. In and NotIn take values; Exists and NotExists take none.
const (
	In Operator = iota + 1
	NotIn
	Exists
	NotExists
	AnyExists // of the Key and the Values, which are keys too; only with Spec.Slurm
)

// Constraint restricts the workers that may run a task by one of their labels.
type Constraint struct {
	Key    string   `cbor:"1,keyasint"`
	Op     Operator `cbor:"2,keyasint"`
	Values []string `cbor:"3,keyasint,omitempty"`
}

// Shape is the part of a spec that the state machine and the scheduler read.
// Everything else of the spec stays encoded. Durations are nanoseconds.
type Shape struct {
	Priority     uint8         `cbor:"1,keyasint,omitempty"` // 0 to 100, higher first
	CPUMillis    uint32        `cbor:"2,keyasint,omitempty"` // thousandths of one CPU
	MemoryBytes  uint64        `cbor:"3,keyasint,omitempty"`
	Constraints  []Constraint  `cbor:"4,keyasint,omitempty"`
	Abilities    []string      `cbor:"5,keyasint,omitempty"` // sandbox abilities that the worker must have
	Placement    Placement     `cbor:"6,keyasint,omitempty"`
	QueueTimeout time.Duration `cbor:"7,keyasint,omitempty"`  // longest wait in the queue over all attempts, 0 = for ever
	RunTimeout   time.Duration `cbor:"8,keyasint,omitempty"`  // longest run of one attempt, 0 = for ever
	RetryLimit   uint32        `cbor:"9,keyasint,omitempty"`  // further attempts after the first, for failures
	RetryBackoff time.Duration `cbor:"10,keyasint,omitempty"` // before the first retry; doubles, at most MaxRetryBackoff
	OnLost       OnLost        `cbor:"11,keyasint,omitempty"`
	Labels       []Label       `cbor:"12,keyasint,omitempty"` // sorted by key; for filters

	// RetryChosen means that OnLostRetry is the submitter's choice, and not the default.
	RetryChosen bool `cbor:"730,keyasint,omitempty" level:"14,on_lost"`

	Namespace string `cbor:"20,keyasint,omitempty" level:"2,namespace"` // "" is the default namespace

	// LostAfter is how long an attempt outlives its worker's last renewal; 0 = by its age.
	LostAfter time.Duration `cbor:"21,keyasint,omitempty" level:"2,lost_after"`

	// MinLostAfter is the least that an attempt without LostAfter tolerates, however young it is.
	MinLostAfter time.Duration `cbor:"150,keyasint,omitempty" level:"5,lost_after"`

	// Step is set by the state machine on the tasks that a job creates.
	Step StepRef `cbor:"29,keyasint,omitzero" level:"2,job"`

	// DiskBytes repeats Spec.DiskBytes for the scheduler.
	DiskBytes int64 `cbor:"66,keyasint,omitempty" level:"3,disk_bytes"`

	// Needs are what the rest of the spec requires of a node, such as a disk or a
	// host's path: see Meets. Unlike Abilities, the submitter does not write them.
	Needs []string `cbor:"105,keyasint,omitempty" level:"4,placement"`

	// RetryExitCodes, if set, are the only failures that are retried.
	RetryExitCodes []int32 `cbor:"125,keyasint,omitempty" level:"4,retry_exit_codes"`

	// The limits of a durable workspace, which reserves less: see Bursting.
	BurstCPUMillis   uint32 `cbor:"53,keyasint,omitempty" level:"3,workspace"`
	BurstMemoryBytes uint64 `cbor:"54,keyasint,omitempty" level:"3,workspace"`

	// GuestKernel reserves memory for gVisor beside the task's own: see ReservedBytes.
	GuestKernel bool `cbor:"140,keyasint,omitempty" level:"5,runtime"`

	// BatchSize is how many tasks of an array may take turns in one reservation: see taskBatch.
	BatchSize uint32 `cbor:"100,keyasint,omitempty" level:"6,batch"`

	// Unbatched asks for a new sandbox for each task of an array, and that none be early.
	Unbatched bool `cbor:"920,keyasint,omitempty" level:"14,batch"`

	// Held keeps the task from starting another attempt. Only UpdateJob sets it.
	Held bool `cbor:"30,keyasint,omitempty" level:"8,held"`

	// RetryMemoryBytes is the most that MemoryBytes grows to: see retryWithMoreMemory.
	RetryMemoryBytes uint64 `cbor:"31,keyasint,omitempty" level:"8,retry_memory_bytes"`

	Volumes []VolumeMount `cbor:"191,keyasint,omitempty" level:"6,volumes"`

	Devices Devices `cbor:"240,keyasint,omitempty" level:"9,devices"`
	// OtherGPUs is how many of those are GPUs under another name than "gpu".
	OtherGPUs uint8 `cbor:"300,keyasint,omitempty" level:"10,devices"`

	// Preemptible lets other work take the task's capacity. The task then runs again.
	Preemptible bool `cbor:"360,keyasint,omitempty" level:"10,preemptible"`

	Sharing Sharing `cbor:"520,keyasint,omitempty" level:"12,slurm"`

	// HasServices says that Spec.Services is not empty.
	HasServices bool `cbor:"880,keyasint,omitempty" level:"14,services"`
	// StatelessServices says that each of them is a step that keeps nothing of its users' requests.
	StatelessServices bool `cbor:"881,keyasint,omitempty" level:"15,stateless"`

	// Sweep starts the task after its owner's other ordinary tasks of the same priority.
	// It changes neither its turn against other users, nor what it preempts.
	Sweep bool `cbor:"640,keyasint,omitempty" level:"12,sweep"`

	// Service marks the task of a step that serves others, and ends only after them.
	Service bool `cbor:"870,keyasint,omitempty" level:"14,serves"`

	Gang Gang `cbor:"900,keyasint,omitzero" level:"14,gang"`
}

// Label is a key and a value on a task or a node.
type Label struct {
	Key   string `cbor:"1,keyasint"`
	Value string `cbor:"2,keyasint"`
}

// Spec is what one attempt runs and what it is granted. The state machine
// keeps it encoded (Submission.Spec); workers and the API decode it.
type Spec struct {
	Name             string        `cbor:"1,keyasint,omitempty"`
	Command          []string      `cbor:"2,keyasint"`
	Env              []string      `cbor:"3,keyasint,omitempty"` // KEY=value, sorted by key
	WorkDir          string        `cbor:"4,keyasint,omitempty"`
	Stdin            []byte        `cbor:"5,keyasint,omitempty"`
	Mounts           []Mount       `cbor:"6,keyasint,omitempty"`
	PIDs             uint32        `cbor:"7,keyasint,omitempty"`
	OutputLimitBytes int64         `cbor:"8,keyasint,omitempty"` // per attempt, of each of stdout and stderr
	KillGrace        time.Duration `cbor:"9,keyasint,omitempty"` // between SIGTERM and SIGKILL
	Shape            Shape         `cbor:"10,keyasint"`
	CPUTimeLimit     time.Duration `cbor:"11,keyasint,omitempty"` // of one attempt, all its processes together; 0 = none
	OnOutputLimit    OnOutputLimit `cbor:"12,keyasint,omitempty"`
	Scratch          *Scratch      `cbor:"13,keyasint,omitempty"`
	Secrets          []Secret      `cbor:"14,keyasint,omitempty"` // sorted by name
	Network          Network       `cbor:"15,keyasint,omitempty"`
	IO               *IOLimits     `cbor:"16,keyasint,omitempty"`
	UseSecrets       []SecretRef   `cbor:"17,keyasint,omitempty" level:"2,use_secrets"`

	Inputs    []Input  `cbor:"22,keyasint,omitempty" level:"2,inputs"`
	Outputs   []string `cbor:"23,keyasint,omitempty" level:"2,outputs"`
	DiskBytes int64    `cbor:"24,keyasint,omitempty" level:"2,disk_bytes"`
	StdinBlob string   `cbor:"25,keyasint,omitempty" level:"2,stdin_blob"`

	InputTimes      []int64  `cbor:"40,keyasint,omitempty" level:"3,inputs.mod_time"`  // of the first Inputs, Unix ns; 0 = none
	OptionalOutputs []string `cbor:"41,keyasint,omitempty" level:"3,optional_outputs"` // those of Outputs that may be missing

	OutputTo *OutputTo `cbor:"230,keyasint,omitempty" level:"9,output_to"`

	Image        *Image `cbor:"27,keyasint,omitempty" level:"2,image"`
	NoEntrypoint bool   `cbor:"28,keyasint,omitempty" level:"2,no_entrypoint"`
	Writable     bool   `cbor:"48,keyasint,omitempty" level:"3,writable"`
	User         string `cbor:"49,keyasint,omitempty" level:"3,user"`
	NodePrograms bool   `cbor:"115,keyasint,omitempty" level:"4,writable.node_programs"` // Writable, with the node's system directories

	Workspace   string        `cbor:"37,keyasint,omitempty" level:"2,workspace"` // its name; Command is not run
	IdleTimeout time.Duration `cbor:"38,keyasint,omitempty" level:"2,idle_timeout"`
	Durable     bool          `cbor:"55,keyasint,omitempty" level:"3,workspace"` // see WorkspaceLevel; without DiskBytes, in memory

	Element *JobElement `cbor:"29,keyasint,omitempty" level:"2,job"` // set with Shape.Step

	Items *Items `cbor:"120,keyasint,omitempty" level:"4,items"` // of an array's step

	AllowHosts  []string     `cbor:"34,keyasint,omitempty" level:"2,allow_hosts"`
	Credentials []Credential `cbor:"35,keyasint,omitempty" level:"2,credentials"`

	DenyAddresses []string `cbor:"92,keyasint,omitempty" level:"6,deny_addresses"` // CIDR ranges; they override the two above

	Services []Service `cbor:"880,keyasint,omitempty" level:"14,services"`

	Resume bool `cbor:"126,keyasint,omitempty" level:"4,resume"` // an attempt starts with the outputs of the one before

	Runtime string `cbor:"90,keyasint,omitempty" level:"4,runtime"` // RuntimeGVisor, or "" for the native one

	Docker bool `cbor:"59,keyasint,omitempty" level:"8,docker"` // needs RuntimeGVisor

	// NativeSave is the save with which a workspace moved to gVisor. It has no owners.
	NativeSave string `cbor:"140,keyasint,omitempty" level:"5,runtime"`

	KeepTmp bool `cbor:"95,keyasint,omitempty" level:"4,keep_tmp"` // of a workspace
	Build   bool `cbor:"127,keyasint,omitempty" level:"6,build"`   // the workspace's root has only the image's files

	OpenFiles   uint32 `cbor:"110,keyasint,omitempty" level:"4,open_files"`
	FileWatches uint32 `cbor:"111,keyasint,omitempty" level:"4,file_watches"`

	// MaxCPUMillis lets an attempt use idle CPUs beyond Shape.CPUMillis, up to this in all.
	MaxCPUMillis uint32 `cbor:"100,keyasint,omitempty" level:"6,resources.max_cpu_millis"`

	Save *TaskSave `cbor:"470,keyasint,omitempty" level:"11,files_from"`
	// OneCommand stops a workspace whenever it has nothing to do. See CommandResult.
	OneCommand bool `cbor:"471,keyasint,omitempty" level:"11,workspace"`

	// AwaitBackground lets all processes that the command has left run on for a moment, not only its filters.
	AwaitBackground bool `cbor:"480,keyasint,omitempty" level:"11,await_background"`

	RunAs *RunAs `cbor:"490,keyasint,omitempty" level:"11,host_account"`

	Containers bool       `cbor:"560,keyasint,omitempty" level:"12,containers"`
	JobSocket  *JobSocket `cbor:"561,keyasint,omitempty" level:"12,job_socket"`

	// KillBackground declines Quota.DefaultAwaitBackground.
	KillBackground bool `cbor:"500,keyasint,omitempty" level:"12,kill_background"`

	Slurm *SlurmJob `cbor:"520,keyasint,omitempty" level:"12,slurm"`
	// StrictSlurm is absent only in some Slurm jobs from before 0.14.0.
	StrictSlurm bool `cbor:"521,keyasint,omitempty" level:"13,slurm.strict"`

	Readiness *Readiness `cbor:"870,keyasint,omitempty" level:"14,serves"` // set with Shape.Service

	// FreshOutputs removes the files that Save has in Outputs from each attempt's copy.
	FreshOutputs bool `cbor:"649,keyasint,omitempty" level:"13,fresh_outputs"`

	// TolerateLimits lets a command succeed although one of its processes ran into a limit.
	TolerateLimits bool `cbor:"700,keyasint,omitempty" level:"14,tolerate_limits"`

	// ParentPaths are the host paths that a Slurm job's parent had. They bound those that the job gets without naming them.
	ParentPaths []PathAccess `cbor:"850,keyasint,omitempty" level:"14,slurm"`

	Links []Link `cbor:"930,keyasint,omitempty" level:"15,links"` // sorted by path
	// StdinWithheld makes every read of standard input fail.
	StdinWithheld bool `cbor:"931,keyasint,omitempty" level:"15,stdin_withheld"`
}

// Link is a symbolic link from a path of the sandbox to a name in its working directory.
type Link struct {
	Path string `cbor:"1,keyasint"`
	Name string `cbor:"2,keyasint"`
}

// ForBuild reports whether the spec is that of an image build's workspace.
func (s *Spec) ForBuild() bool { return s.Build && s.Durable }

// Readiness says when a service can take its users.
type Readiness struct {
	Ports   []uint16      `cbor:"1,keyasint"`           // all accept connections
	Command []string      `cbor:"2,keyasint,omitempty"` // and then this succeeds in its sandbox
	Timeout time.Duration `cbor:"3,keyasint"`           // from the start of its command
}

// IOLimits bound what an attempt moves to and from disks. Zero is no bound.
type IOLimits struct {
	Weight   uint32 `cbor:"1,keyasint,omitempty"` // 1 to 1000
	ReadBPS  int64  `cbor:"2,keyasint,omitempty"` // bytes per second, of each disk
	WriteBPS int64  `cbor:"3,keyasint,omitempty"`
}

// Secret is a file for the command alone. The API never shows its value.
type Secret struct {
	Name  string `cbor:"1,keyasint"`
	Value []byte `cbor:"2,keyasint"`
}

// Network is what an attempt can reach.
type Network uint8

// The classes; the zero value is the loopback of its own.
const (
	NetworkLoopback Network = iota
	NetworkNone
)

// OnOutputLimit is what happens to an attempt that writes more than its limit.
type OnOutputLimit uint8

// The choices. Only OutputEnd changes what a worker does, so nodes of any level take all.
const (
	OutputUnchosen OnOutputLimit = iota // what is more is dropped, and reading a cut stdout is an error
	OutputEnd
	OutputTruncate // the submitter accepts the cut
)

// Scratch is a private writable folder that ends with its attempt.
type Scratch struct {
	Target string `cbor:"1,keyasint"`
	Bytes  int64  `cbor:"2,keyasint"`
	Inodes uint32 `cbor:"3,keyasint"`
	Keep   bool   `cbor:"4,keyasint,omitempty"` // the worker keeps what is in it at the end
}

// Mount is a grant of a host path.
type Mount struct {
	Source   string `cbor:"1,keyasint"`
	Target   string `cbor:"2,keyasint"`
	Writable bool   `cbor:"3,keyasint,omitempty"`
}

// AttemptResult is what a worker reports about one attempt.
type AttemptResult struct {
	Reason          EndReason     `cbor:"1,keyasint"`
	ExitCode        int32         `cbor:"2,keyasint,omitempty"`
	Signal          string        `cbor:"3,keyasint,omitempty"` // as in SIGSEGV, when a signal ended it
	Message         string        `cbor:"4,keyasint,omitempty"` // for people; at most 512 bytes
	CPUTime         time.Duration `cbor:"5,keyasint,omitempty"`
	MemoryPeakBytes uint64        `cbor:"6,keyasint,omitempty"`
	WallTime        time.Duration `cbor:"7,keyasint,omitempty"`
	Tail            []byte        `cbor:"8,keyasint,omitempty"` // last output bytes, at most 4 KiB
	StdoutBytes     int64         `cbor:"9,keyasint,omitempty"` // as kept on the worker
	StderrBytes     int64         `cbor:"10,keyasint,omitempty"`
	Truncated       bool          `cbor:"11,keyasint,omitempty"` // more came than the output limit kept
	Weaker          []string      `cbor:"12,keyasint,omitempty"` // walls that the sandbox did without, by its node's configuration
	NotEnforced     []string      `cbor:"13,keyasint,omitempty"` // what the spec limits and the worker cannot; at most 16
	Egress          []HostTraffic `cbor:"14,keyasint,omitempty"` // only for specs with egress, which need level 2

	MemoryCacheBytes uint64 `cbor:"59,keyasint,omitempty"` // from MemoryCacheLevel on; not in MemoryPeakBytes

	Volumes []VolumeUse `cbor:"135,keyasint,omitempty"` // added by the state, never by the worker

	// From MemoryCacheLevel on.
	SetupTime     time.Duration `cbor:"157,keyasint,omitempty"` // of WallTime, before the command: its image, inputs and sandbox
	StoreTime     time.Duration `cbor:"158,keyasint,omitempty"` // of WallTime, after the command: its outputs and volumes
	FilesInMemory uint64        `cbor:"159,keyasint,omitempty"` // bytes in a working directory without a disk, at its fullest

	Reached Reached `cbor:"205,keyasint,omitempty"` // from ReachedLevel on

	// With EndPostponed, from WaitCodeLevel on. See PostponeAttempt.
	WaitCode    string `cbor:"210,keyasint,omitempty"`
	WaitSubject string `cbor:"211,keyasint,omitempty"`

	Devices []string `cbor:"240,keyasint,omitempty"` // its units, as KIND=NAME; only for a Shape with Devices

	// Programs identifies the node's programs at the start of a job's task without an image. From ProgramsLevel.
	Programs uint64 `cbor:"720,keyasint,omitempty"`
}

// Success reports whether the attempt ended as its owner wanted.
func (r *AttemptResult) Success() bool { return r.Reason == EndExit && r.ExitCode == 0 }

// Items says where the blob store has the values and inputs of an array's tasks.
type Items struct {
	Records string   `cbor:"1,keyasint"`           // a blob with a record for each element
	Content []string `cbor:"2,keyasint,omitempty"` // blobs that list the chunks of all their inputs
	// NeedSharing is set if some element's inputs fit only on a node that can share them.
	NeedSharing bool `cbor:"3,keyasint,omitempty"`

	Access []RemoteAccess `cbor:"39,keyasint,omitempty"` // of all their inputs that name URLs
}

// TaskSave is a workspace's save from which each attempt of a task gets its files.
type TaskSave struct {
	// Blob is never shown, because whoever knows it can download the files. It is empty for a
	// template without files.
	Blob string `cbor:"1,keyasint,omitempty"`
	// Template is set if the whole namespace may have the files.
	Template string `cbor:"2,keyasint,omitempty"`
	// Native says that the save has no owners, although the task is on gVisor.
	Native bool `cbor:"3,keyasint,omitempty"`
	// Asked is the request's files_from. Admission replaces it by the other fields.
	Asked string `cbor:"4,keyasint,omitempty"`
}

// Remote is the content of an input that names a URL, as it was at submission. An array's
// items store it as JSON.
type Remote struct {
	URL    string `cbor:"1,keyasint" json:"u"`
	SHA256 string `cbor:"2,keyasint,omitempty" json:"h,omitempty"` // as the submitter gave it
	// Version is a quoted ETag, an HTTP date or, for a prefix, the digest of its listing.
	Version string `cbor:"3,keyasint,omitempty" json:"v,omitempty"`
	Size    int64  `cbor:"4,keyasint,omitempty" json:"s,omitempty"` // from level 9, -1 if its server does not tell
	Ranges  bool   `cbor:"5,keyasint,omitempty" json:"r,omitempty"` // its server sends parts of it
	// Access is what reading it takes, including redirects. It is empty until the URL has been looked up.
	Access []RemoteAccess `cbor:"6,keyasint,omitempty" json:"a,omitempty"`
}

// RemoteAccess is what the policy must permit the submitter of a Remote.
type RemoteAccess struct {
	Host   string `cbor:"1,keyasint" json:"h"`                     // HOST:PORT
	Secret string `cbor:"2,keyasint,omitempty" json:"s,omitempty"` // with the key of a bucket or, from level 9, a host's token
}

// Reached is a set of limits that an attempt has run into. With Spec.TolerateLimits, and in
// releases up to 0.13.0, a command can succeed regardless, with an incomplete result.
type Reached uint8

// The limits. The numbers are stored.
const (
	ReachedMemory     Reached = 1 << iota // a process was killed at the limit, or /dev/shm was full
	ReachedSpace                          // the working directory or /tmp was full
	ReachedScratch                        // the scratch directory was full
	ReachedPIDs                           // a process or thread was refused
	ReachedNodeMemory                     // a process was killed because the machine ran out of memory
	ReachedNodeOutput                     // the node cut the log below its limit, as on a full disk
	ReachedOnlyStderr                     // AttemptResult.Truncated is about stderr alone

	// ReachedResources are the limits that a command's processes meet.
	ReachedResources = ReachedMemory | ReachedSpace | ReachedScratch | ReachedPIDs | ReachedNodeMemory
)

// MaxExitCode is the highest status with which a command can exit.
const MaxExitCode = 255

// The codes that stand for these ends in Shape.RetryExitCodes, as in a shell.
const (
	timeoutExitCode     = 124
	outOfMemoryExitCode = 137
)

// retries reports whether a failure is of a kind that may be retried.
func (s *Shape) retries(r *AttemptResult) bool {
	if len(s.RetryExitCodes) == 0 {
		return true
	}
	switch r.Reason {
	case EndExit:
		return slices.Contains(s.RetryExitCodes, r.ExitCode)
	case EndTimeout:
		return slices.Contains(s.RetryExitCodes, timeoutExitCode)
	case EndOutOfMemory:
		return slices.Contains(s.RetryExitCodes, outOfMemoryExitCode)
	}
	return false
}
