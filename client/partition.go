package client

import (
	"context"
	"time"
)

// Partition is an entry of the setting slurm.partitions: what 'holdfast slurm' puts into
// the jobs that name it. It grants nothing, and other commands ignore it.
type Partition struct {
	Name         string       `json:"name"`
	Constraints  []Constraint `json:"constraints,omitempty" doc:"Select its nodes"`
	Paths        []string     `json:"paths,omitempty" doc:"Shared directories that each job mounts, as PATH or PATH:rw"`
	Home         string       `json:"home,omitempty" enum:"rw,ro,none" doc:"How a job mounts its user's home; default rw"`
	Time         Duration     `json:"time,omitempty" doc:"Default time limit; default max_time"`
	MaxTime      Duration     `json:"max_time,omitempty" doc:"Longest time limit that sbatch accepts; default none"`
	MemoryPerCPU string       `json:"memory_per_cpu,omitempty" example:"4GiB" doc:"Default memory; default what its nodes have for each CPU"`
	GPUs         int          `json:"gpus,omitempty" doc:"GPUs of a job that asks for none"`
	AllowHosts   []string     `json:"allow_hosts,omitempty" doc:"Destinations that its jobs may reach"`
	Preemptible  bool         `json:"preemptible,omitempty"`
	Grace        Duration     `json:"grace,omitempty" doc:"Between SIGTERM and SIGKILL; default 30s"`

	Tmp      string `json:"tmp,omitempty" example:"20GiB" doc:"Disk for the /tmp of a job without --tmp; default none, which keeps it in memory"`
	TimeZone string `json:"time_zone,omitempty" example:"Europe/Berlin" doc:"TZ of a job whose submitter exports none; default UTC"`
	Strict   bool   `json:"strict,omitempty" doc:"Has no effect, and is listed as true because scontrol of 0.14.0 reads it"`

	Containers bool  `json:"containers,omitempty" doc:"Its jobs may run Apptainer, and have fewer isolation layers"`
	JobSocket  *bool `json:"job_socket,omitempty" doc:"Its jobs may list, submit and cancel Slurm jobs; default true if home is rw"`
}

// PartitionNode is a worker as far as a submitter needs to know it.
type PartitionNode struct {
	Name          string   `json:"name"`
	Partitions    []string `json:"partitions"`
	State         string   `json:"state" enum:"up,closed,down" doc:"A closed node is drained or cordoned"`
	CPUMillis     int64    `json:"cpu_millis"`
	UsedCPUMillis int64    `json:"used_cpu_millis"`
	MemoryBytes   int64    `json:"memory_bytes"`
	Devices       Devices  `json:"devices,omitempty"`
	Features      []string `json:"features,omitempty" doc:"The keys of its labels"`

	SharedGPUSlots int64 `json:"shared_gpu_slots,omitempty" doc:"How many of its gpu units are further slots of the same GPUs, which one job cannot add up"`

	DrainAt *time.Time `json:"drain_at,omitempty" doc:"When its scheduled drain starts"`
}

// PartitionList has all that a submitter needs to build a job.
type PartitionList struct {
	Partitions  []Partition     `json:"partitions" doc:"The first is the default"`
	Nodes       []PartitionNode `json:"nodes" doc:"The workers that are in a partition"`
	Elastic     bool            `json:"elastic,omitempty" doc:"Further workers may be started on demand"`
	HostAccount *HostAccount    `json:"host_account,omitempty" doc:"The caller's"`

	Offered []string          `json:"offered,omitempty" doc:"For a caller with a host account, the shared directories that those nodes offer"`
	Expiry  *CredentialExpiry `json:"expiry,omitempty" doc:"Of the caller's credential"`

	Operator bool `json:"operator,omitempty" doc:"The caller may override jobs"`
}

// CredentialExpiry says when a session or a token stops working.
type CredentialExpiry struct {
	At   time.Time `json:"at" doc:"For a session, unless it is refreshed"`
	Soon bool      `json:"soon,omitempty" doc:"It is in the last seventh of its life, and in its last week"`
}

// SlurmJob is what a node needs to know about a job of sbatch or srun.
type SlurmJob struct {
	ScriptSHA256 string   `json:"script_sha256,omitempty" maxLength:"64" doc:"The digest of a script file, for the audit log"`
	Group        uint32   `json:"group,omitempty" doc:"A supplementary group of the host account that becomes the primary one"`
	Exclusive    bool     `json:"exclusive,omitempty" doc:"Share the node with no other Slurm job"`
	AnyLabel     []string `json:"any_label,omitempty" maxItems:"32" doc:"Lists of label keys, separated by vertical bars. The node must have one key of each"`
	Strict       bool     `json:"strict,omitempty" doc:"Set by the server, and absent only in some jobs from before 0.14.0"`
}

// Partitions returns the partitions and their nodes.
func (c *Client) Partitions(ctx context.Context, opts ...CallOption) (*PartitionList, error) {
	return getAs[PartitionList](ctx, c, "list partitions", "/v1/partitions", c.readQuery(opts))
}
