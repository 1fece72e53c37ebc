package client

import "time"

// TaskSpec says what to run and what it is granted. Durations are Go duration
// strings such as "90s"; sizes are bytes.
type TaskSpec struct {
	Name        string            `json:"name,omitempty" maxLength:"128" doc:"Name for display and filtering; need not be unique"`
	Command     []string          `json:"command" required:"false" maxItems:"1024" doc:"Program and arguments; no shell is involved. A name without a slash is looked up in the PATH from env, or in the system directories. Required unless the image has a default"`
	Env         map[string]string `json:"env,omitempty" doc:"Up to 1,024 variables that add to or replace the defaults; nothing is inherited"`
	WorkDir     string            `json:"work_dir,omitempty" maxLength:"4096" doc:"Working directory inside the sandbox; default /work with files, else the image's, else /tmp"`
	Stdin       string            `json:"stdin,omitempty" doc:"Text for standard input"`
	StdinBase64 []byte            `json:"stdin_base64,omitempty" doc:"Bytes for standard input, base64; cannot be combined with stdin"`
	Mounts      []Mount           `json:"mounts,omitempty" maxItems:"64" doc:"Host paths granted to the task"`
	Resources   Resources         `json:"resources,omitempty" doc:"Resources to reserve, also enforced as limits"`
	Priority    *int              `json:"priority,omitempty" minimum:"0" maximum:"100" doc:"Higher goes first; default 50. Up to 50 it orders only its owner's tasks"`
	Labels      map[string]string `json:"labels,omitempty" doc:"Up to 64 keys of 128 bytes with values of 256 bytes, for filters"`
	Constraints []Constraint      `json:"constraints,omitempty" maxItems:"32" doc:"Restrict the nodes by their labels"`
	Abilities   []string          `json:"abilities,omitempty" maxItems:"32" doc:"Sandbox abilities that the node must have, of 128 bytes each; see holdfast nodes get"`
	Placement   string            `json:"placement,omitempty" enum:"auto,spread,pack" doc:"auto (the default) keeps large nodes, devices and ephemeral workers free; spread picks the emptiest node that fits, pack the fullest"`
	Timeouts    Timeouts          `json:"timeouts,omitempty" doc:"Each is at most 10 years, and none is set by default"`
	Retry       Retry             `json:"retry,omitempty" doc:"What follows a failed attempt"`
	OnLost      string            `json:"on_lost,omitempty" enum:"retry,fail" doc:"When the worker is lost. By default the task runs again, unless it has a writable mount, an rw volume or a service that is not stateless, and no other option allows that; see docs/run/submit.md#what-runs-again. Returned only if it was given"`
	OutputLimit int64             `json:"output_limit_bytes,omitempty" minimum:"0" doc:"Bytes kept per attempt of standard output, and of standard error; default 64 MiB, at most 1 TiB"`

	OnOutputLimit string   `json:"on_output_limit,omitempty" enum:"truncate,end" doc:"At the output limit, accept that output is dropped, or end the attempt. By default it is dropped, and a cut standard output is reported as stdout_incomplete"`
	Scratch       *Scratch `json:"scratch,omitempty" doc:"A private writable directory, deleted when the attempt ends"`
	Secrets       []Secret `json:"secrets,omitempty" maxItems:"16" doc:"Secret files; their values are never returned"`
	Network       string   `json:"network,omitempty" enum:"loopback,none" doc:"A loopback of its own, or nothing at all; default loopback"`

	UseSecrets []SecretRef `json:"use_secrets,omitempty" maxItems:"32" doc:"Stored secrets to provide as files or variables"`

	Volumes []VolumeMount `json:"volumes,omitempty" maxItems:"8" doc:"Volumes to mount"`

	Devices Devices `json:"devices,omitempty" doc:"How many units of each kind of device the task gets, as in gpu: 1, or gpu-model-t4: 1 for one model; 64 in all at most. It needs the native runtime; see docs/run/devices.md"`

	LostAfter Duration `json:"lost_after,omitempty" doc:"How long an attempt keeps running while its worker cannot reach a leader, before it is suspended and may be replaced; at most 24h. The default is its namespace's, or a tenth of its age, from the lease (45s for a workspace, 5m with a writable mount, an rw volume or a service that is not stateless) up to 1h"`

	Inputs    []Input  `json:"inputs,omitempty" maxItems:"1024" doc:"Files and directories to place in /work, which becomes the working directory. Each has one of path, blob, task and url, and they may not overwrite each other's files"`
	Outputs   []string `json:"outputs,omitempty" maxItems:"64" doc:"Paths or patterns in /work that are stored before the task can succeed"`
	DiskBytes int64    `json:"disk_bytes,omitempty" minimum:"0" doc:"Disk space for /work, /tmp and a writable root together, from 8 MiB to storage.max_disk; without it /work has half of the memory limit, in memory"`
	StdinBlob string   `json:"stdin_blob,omitempty" doc:"Digest of a blob to use as standard input"`

	StdinWithheld bool `json:"stdin_withheld,omitempty" doc:"Let every read of standard input fail, instead of finding it empty. The CLI sets it when it has input that it does not send"`

	Links map[string]string `json:"links,omitempty" doc:"Up to 16 symbolic links, from absolute paths to names in /work. The CLI and SDK add the local paths of input directories if one has a virtual environment. A link is left out if its path is taken or in a mount, on a read-only image, and on gVisor"`

	FilesFrom string `json:"files_from,omitempty" maxLength:"128" doc:"Start with a private copy of the files of template:NAME, of the stopped workspace:NAME, or of the save with this [NAME@]DIGEST. The task also gets the image, runtime and writable root of those files unless it names others, and reads their volumes. Only a template's name is returned"`

	FreshOutputs bool `json:"fresh_outputs,omitempty" doc:"With files_from, start without the files that the save has in the outputs. Directories and inputs stay"`
	KeepOutputs  bool `json:"keep_outputs,omitempty" doc:"With files_from, store the files that the save has in the outputs as the task's own. A save with such files needs this or fresh_outputs. It is not returned"`

	RetryExitCodes   []int `json:"retry_exit_codes,omitempty" maxItems:"255" doc:"Retry only after these exit codes, where 124 includes a timeout and 137 running out of memory; default after any failure"`
	RetryMemoryBytes int64 `json:"retry_memory_bytes,omitempty" minimum:"0" doc:"A task that is killed for memory runs again with twice as much, up to this, without using a retry"`
	Resume           bool  `json:"resume,omitempty" doc:"Start each attempt with the outputs that the last one stored, in place of inputs of the same names"`

	AwaitBackground bool `json:"await_background,omitempty" doc:"When the command exits, give busy background processes up to 5s before they are killed; by default only its filters are awaited, unless the namespace has default_await_background"`
	KillBackground  bool `json:"kill_background,omitempty" doc:"When the command exits, let only its filters finish, even if the namespace has default_await_background, and succeed although other processes were killed at work"`

	TolerateLimits bool `json:"tolerate_limits,omitempty" doc:"Let a command succeed although one of its processes was killed for memory, or was refused a process or space"`

	HostAccount bool     `json:"host_account,omitempty" doc:"Run as the host account that an admin has bound to the submitter, with its groups, USER and HOME. Mounts are used as that person; native tasks only"`
	Hide        []string `json:"hide,omitempty" maxItems:"8" doc:"With host_account, directories of the host that the mounts show as empty, besides the CLI's own in the home"`

	Containers bool `json:"containers,omitempty" doc:"With host_account, let the task run Apptainer without setuid. It gives up isolation layers, so the policy must permit it and a node must offer it"`
	JobSocket  bool `json:"job_socket,omitempty" doc:"With host_account, give the task a socket through which it lists, submits and cancels Slurm jobs as its owner. Those get no mount, host or secret that it lacks"`

	Preemptible bool `json:"preemptible,omitempty" doc:"Let other work of at least its priority stop the task, which then runs again without using a retry. Its grace is at most 2m, and on_lost cannot be fail"`

	Runtime string `json:"runtime,omitempty" enum:"native,gvisor" doc:"gvisor gives the task a kernel of its own, with real users and root, and lets a workspace keep its processes. It needs an image, and implies writable; default native"`

	Docker bool `json:"docker,omitempty" doc:"Have the image's Docker daemon ready whenever a command runs. It needs the runtime gvisor, and a workspace then keeps no processes but starts its containers again"`

	KeepTmp bool `json:"keep_tmp,omitempty" doc:"Keep and save /tmp like /work, as every new workspace does; it has no effect on a task"`
	Build   bool `json:"build,omitempty" doc:"For the workspace of an image build: add nothing to the root, and treat /work and /tmp like any other directory. It needs a writable image, and has no effect on a task"`

	OptionalOutputs []string `json:"optional_outputs,omitempty" maxItems:"64" doc:"Outputs without which the task still succeeds; they need not be repeated in outputs"`

	OutputTo  string `json:"output_to,omitempty" maxLength:"1024" doc:"s3://BUCKET/PREFIX/, below which the outputs become objects if the task succeeds; each task of an array has a directory there"`
	Overwrite bool   `json:"overwrite,omitempty" doc:"Let output_to replace any object that is in its way"`

	Image        string `json:"image,omitempty" maxLength:"512" doc:"OCI image to run on, imported or from a registry, as [REGISTRY/]NAME[:TAG][@sha256:DIGEST]; the defaults are docker.io and latest. Pinned to a digest at submission"`
	ImageSecret  string `json:"image_secret,omitempty" maxLength:"64" doc:"Stored secret with the registry's USER:PASSWORD or a Docker config.json"`
	NoEntrypoint bool   `json:"no_entrypoint,omitempty" doc:"Do not put the image's entrypoint before the command"`
	Writable     bool   `json:"writable,omitempty" doc:"Give the task a private writable root, of disk_bytes or 2 GiB, and run as the image's user. Without an image, /usr and /etc stay the node's, and read-only"`
	User         string `json:"user,omitempty" maxLength:"129" doc:"USER[:GROUP] to run as on a writable image, by name or number; default the image's, or root"`

	AllowHosts  []string          `json:"allow_hosts,omitempty" maxItems:"64" doc:"Destinations to open: HOST[:PORT], *.DOMAIN[:PORT], or *[:PORT] for every public host; default ports 80 and 443"`
	Credentials map[string]string `json:"credentials,omitempty" doc:"Maps variables to host-bound secrets. Each gets a placeholder that the proxy replaces in request headers to that host"`

	Services []string `json:"services,omitempty" maxItems:"16" doc:"TCP ports to open, as [NAME=]TARGET:PORT. The target is a step of the same job, a workspace or the ID of a task, and the command reaches it as the host NAME, or else TARGET"`

	Gang              int  `json:"gang,omitempty" minimum:"1" maximum:"64" doc:"Run the command in this many sandboxes at once, the hosts member-0 onward, which reach each other on any port. Limits apply to each"`
	GangEndsWithFirst bool `json:"gang_ends_with_first,omitempty" doc:"Stop the other members when member 0 has succeeded. Otherwise all must succeed"`

	DenyAddresses []string `json:"deny_addresses,omitempty" maxItems:"256" doc:"IP addresses and CIDR ranges that stay closed, also for an allowed host that resolves to one"`

	OpenFiles   int `json:"open_files,omitempty" minimum:"0" maximum:"1048576" doc:"Open files of each process, from 64 to the node's hard limit; default 4,096, which a process can raise to 65,536"`
	FileWatches int `json:"file_watches,omitempty" minimum:"0" maximum:"16777216" doc:"Inotify watches, up to a quarter of the node's fs.inotify.max_user_watches; default a sixteenth, from 8,192 to 65,536"`

	Slurm *SlurmJob `json:"slurm,omitempty" doc:"Set by sbatch and srun: the node runs the batch script that secrets hold, and command is only shown"`
}

// whole has an empty command where there is none: the answer to null would speak of
// JSON, which who made the spec never saw.
func (s TaskSpec) whole() TaskSpec {
	if s.Command == nil {
		s.Command = []string{}
	}
	return s
}

// Secret is a file below /run/secrets that the command alone can read. What the
// API shows has its name and no value.
type Secret struct {
	Name        string `json:"name" minLength:"1" maxLength:"64" pattern:"^[A-Za-z0-9_][A-Za-z0-9._-]*$" doc:"File name under /run/secrets: letters, digits, _, - and ."`
	Value       string `json:"value,omitempty" maxLength:"16384" writeOnly:"true" doc:"Text content; never returned"`
	ValueBase64 []byte `json:"value_base64,omitempty" writeOnly:"true" doc:"Up to 16 KiB of bytes, base64; cannot be combined with value"`
}

// Scratch is a private writable folder in memory: it counts against the
// attempt's memory and is empty at the start of each attempt.
type Scratch struct {
	Target string `json:"target,omitempty" maxLength:"512" doc:"Absolute path in the sandbox; default /scratch"`
	Bytes  int64  `json:"bytes,omitempty" minimum:"0" doc:"Size, from 64 KiB to the memory limit, against which it counts; default half of that"`
	Inodes int    `json:"inodes,omitempty" minimum:"0" maximum:"1048576" doc:"Files and directories; default one per 16 KiB, at least 64"`
	Keep   bool   `json:"keep,omitempty" doc:"Keep the contents on the worker when the attempt ends, with the same retention as output"`
}

// Mount grants one host path to a task.
type Mount struct {
	Source   string `json:"source" minLength:"1" maxLength:"4096" doc:"Absolute path on the worker, without symbolic links"`
	Target   string `json:"target,omitempty" maxLength:"4096" doc:"Absolute path in the sandbox; default the source"`
	Writable bool   `json:"writable,omitempty" doc:"Mount read-write"`
}

// Resources bound an attempt; zero takes the default.
type Resources struct {
	CPUMillis   int   `json:"cpu_millis,omitempty" minimum:"0" maximum:"1024000" doc:"Thousandths of one CPU, at least 10; default 500"`
	MemoryBytes int64 `json:"memory_bytes,omitempty" minimum:"0" doc:"Total for memory, swap, /tmp and /dev/shm, from 4 MiB to 1 PiB; default 512 MiB, or up to 4 GiB for each GPU. On cgroup v1, TCP and UDP buffers may use another 25%"`
	PIDs        int   `json:"pids,omitempty" minimum:"0" maximum:"1048576" doc:"Processes and threads, capped at 1/8 of the host's limit; default 32 per CPU or 1024 per GPU, and at least 1024"`
	IOWeight    int   `json:"io_weight,omitempty" minimum:"0" maximum:"1000" doc:"Relative share of disk I/O under contention; default 100"`
	IOReadBPS   int64 `json:"io_read_bps,omitempty" minimum:"0" doc:"Bytes per second read from each disk, from 1 MiB; default no limit"`
	IOWriteBPS  int64 `json:"io_write_bps,omitempty" minimum:"0" doc:"Bytes per second written to each disk, from 1 MiB; default no limit"`

	MaxCPUMillis int `json:"max_cpu_millis,omitempty" minimum:"0" maximum:"1024000" doc:"Use idle CPUs up to this in all, while cpu_millis is what is reserved; default the namespace's, or else cpu_millis, or 1000 without that"`
}

// Constraint restricts the nodes by one of their labels.
type Constraint struct {
	Key    string   `json:"key" minLength:"1" maxLength:"128" doc:"A node label"`
	Op     string   `json:"op" enum:"in,not_in,exists,not_exists" doc:"How the label is compared"`
	Values []string `json:"values,omitempty" maxItems:"64" doc:"For in and not_in, of 256 bytes each"`
}

// Timeouts end a task that waits or runs too long; empty is never.
type Timeouts struct {
	Queue Duration `json:"queue,omitempty" doc:"Total time in the queue, over all attempts, before the task expires"`
	Run   Duration `json:"run,omitempty" doc:"Longest run of one attempt"`
	Grace Duration `json:"grace,omitempty" doc:"Between SIGTERM and SIGKILL; default 5s, or 15s with docker; at most 1h"`
	CPU   Duration `json:"cpu,omitempty" doc:"CPU time limit per attempt, over all its processes; there is no grace period"`
}

// Retry says how often a failed attempt is followed by another.
type Retry struct {
	Limit   int      `json:"limit,omitempty" minimum:"0" maximum:"1000" doc:"Further attempts after the first; default 0"`
	Backoff Duration `json:"backoff,omitempty" doc:"Before the first retry; doubles each time up to 1h; default 1s"`
}

// Task is a task as the API shows it.
type Task struct {
	ID          string      `json:"id" example:"t1042"`
	State       string      `json:"state" enum:"queued,running,succeeded,failed,cancelled,expired"`
	Spec        *TaskSpec   `json:"spec,omitempty" doc:"Left out of lists unless asked for"`
	Name        string      `json:"name,omitempty"`
	Namespace   string      `json:"namespace,omitempty"`
	Owner       string      `json:"owner" doc:"Principal that submitted it"`
	Attempt     int         `json:"attempt" doc:"Number of the latest attempt, 0 before the first"`
	Failures    int         `json:"failures,omitempty" doc:"Attempts that count toward the retry limit"`
	Lost        int         `json:"lost,omitempty" doc:"Attempts that ended because of their node"`
	Node        string      `json:"node,omitempty" doc:"Node of the latest attempt"`
	SubmittedAt time.Time   `json:"submitted_at"`
	StartedAt   *time.Time  `json:"started_at,omitempty" doc:"Start of the latest attempt"`
	FinishedAt  *time.Time  `json:"finished_at,omitempty"`
	RetryAt     *time.Time  `json:"retry_at,omitempty" doc:"Earliest start of the next attempt"`
	Waiting     string      `json:"waiting,omitempty" doc:"Why a queued task has not started, or what a running one is fetching or storing; omitted from lists"`
	Result      *TaskResult `json:"result,omitempty" doc:"Result of the latest finished attempt"`
	Index       uint64      `json:"index" doc:"Log index of the last change"`

	Job        string `json:"job,omitempty" doc:"The job that created it"`
	ArrayIndex *int64 `json:"array_index,omitempty"`
	ArrayLine  string `json:"array_line,omitempty" doc:"HOLDFAST_ARRAY_LINE; lists omit one of over 1 KiB"`
	ArrayKey   string `json:"array_key,omitempty" doc:"Instead of array_index, the values of its key"`

	Workspace string `json:"workspace,omitempty" doc:"The workspace that it runs"`

	Stopping bool `json:"stopping,omitempty" doc:"Cancelled, but its last attempt may still run or store outputs"`

	Unschedulable bool `json:"unschedulable,omitempty" doc:"Queued, and would not start even on an idle cluster: waiting says why; omitted from lists"`

	Devices *[]string `json:"devices,omitempty" doc:"The units that it has while it runs, named as in its result"`

	Live *RunningUsage `json:"live,omitempty" doc:"Present while its command runs and its node responds; only when a single task is fetched"`

	WaitingFor *WaitReason `json:"waiting_for,omitempty" doc:"The reason in waiting, with its code and subject"`

	UsedBy *ServiceUsers `json:"used_by,omitempty" doc:"Running work that it serves; only when a single task is fetched"`

	Preemptions Preemptions `json:"preemptions,omitzero"`

	Members  []GangMember `json:"members,omitempty" doc:"Of a gang's latest attempt, by rank"`
	MemberOf string       `json:"member_of,omitempty" doc:"For a member of a gang other than 0: the task of member 0, which has the outputs of all"`

	Earlier *EarlierAttempts `json:"earlier,omitempty" doc:"The attempts before the latest; only when a single task is fetched"`
}

// Terminal reports whether the task can never change again.
func (t *Task) Terminal() bool {
	switch t.State {
	case "succeeded", "failed", "cancelled", "expired":
		return true
	}
	return false
}

// TaskResult is how an attempt ended.
type TaskResult struct {
	Reason      string `json:"reason" enum:"exit,signal,timeout,out_of_memory,cancelled,lost,queue_timeout,start_failed,shutdown,cpu_time,output_limit,disk_limit,postponed,preempted,requeued"`
	ExitCode    *int   `json:"exit_code,omitempty" doc:"When the command exited by itself"`
	Signal      string `json:"signal,omitempty" doc:"When a signal ended it, as in SIGSEGV"`
	Message     string `json:"message,omitempty"`
	Usage       Usage  `json:"usage"`
	Tail        string `json:"tail,omitempty" doc:"Last output, at most 4 KiB; bytes that are not UTF-8 are replaced"`
	StdoutBytes int64  `json:"stdout_bytes"`
	StderrBytes int64  `json:"stderr_bytes"`
	Truncated   bool   `json:"truncated,omitempty" doc:"Output exceeded the limit"`
	// Weaker is empty unless an operator allowed the node to do without, or the task has Containers.
	Weaker []string `json:"weaker,omitempty" doc:"Isolation features that the sandbox lacked, as allowed by its node's configuration"`

	NotEnforced []string `json:"not_enforced,omitempty" doc:"Limits of the spec that the worker's kernel cannot enforce"`

	TailWithheld string `json:"tail_withheld,omitempty" doc:"Why the caller gets no tail: the task could read a secret that the caller may not"`

	Egress []HostTraffic `json:"egress,omitempty" doc:"Traffic and denials by destination"`

	Volumes []VolumeUse `json:"volumes,omitempty" doc:"The versions that it read and published"`

	Devices []string `json:"devices,omitempty" doc:"The units that it had, as KIND=NAME with its node's name for each"`

	TruncatedByNode  bool `json:"truncated_by_node,omitempty" doc:"Its node could not keep all output within the limit; the message says why"`
	StdoutIncomplete bool `json:"stdout_incomplete,omitempty" doc:"Standard output was cut, and the spec does not accept that with on_output_limit"`
	OutOfSpace       bool `json:"out_of_space,omitempty" doc:"Its working directory or /tmp was too small"`
}

// Usage is what an attempt used.
type Usage struct {
	CPUSeconds       float64 `json:"cpu_seconds"`
	WallSeconds      float64 `json:"wall_seconds"`
	MemoryPeakBytes  int64   `json:"memory_peak_bytes" doc:"What it needed, without the file cache"`
	MemoryCacheBytes int64   `json:"memory_cache_bytes,omitempty" doc:"The peak of its file cache, which gives way at the limit"`
}

// TaskList is one page of tasks.
type TaskList struct {
	Tasks  []Task `json:"tasks"`
	Cursor string `json:"cursor,omitempty" doc:"Pass it as cursor for the next page; empty on the last"`
	Index  uint64 `json:"index"`
}

// SubmitBatch is the body of a submission of many tasks: all or none.
type SubmitBatch struct {
	Tasks []TaskSpec `json:"tasks" minItems:"1" maxItems:"1000"`
}

// SubmitBatchResult gives the new tasks' IDs in the order of their specs.
type SubmitBatchResult struct {
	IDs   []string `json:"ids"`
	Index uint64   `json:"index"`
}

// StreamAnswer is one line of the answer of a submission stream: one per line
// of the request, in any order.
type StreamAnswer struct {
	Line    int      `json:"line" doc:"Number of the request's line, from 1"`
	ID      string   `json:"id,omitempty"`
	Index   uint64   `json:"index,omitempty"`
	Problem *Problem `json:"problem,omitempty" doc:"Why this line was refused"`
}
