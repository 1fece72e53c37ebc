package client

import "context"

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
}

// PartitionList has all that a submitter needs to build a job.
type PartitionList struct {
	Partitions  []Partition     `json:"partitions" doc:"The first is the default"`
	Nodes       []PartitionNode `json:"nodes" doc:"The workers that are in a partition"`
	Elastic     bool            `json:"elastic,omitempty" doc:"Further workers may be started on demand"`
	HostAccount *HostAccount    `json:"host_account,omitempty" doc:"The caller's"`
}

// Partitions returns the partitions and their nodes.
func (c *Client) Partitions(ctx context.Context, opts ...CallOption) (*PartitionList, error) {
	return getAs[PartitionList](ctx, c, "list partitions", "/v1/partitions", c.readQuery(opts))
}
