package client

import "context"

// Demand is the work that waits for a node, for an autoscaler.
type Demand struct {
	Groups []DemandGroup `json:"groups" doc:"By what the work requires of a node, largest first. Each pool has at least one"`
	Index  uint64        `json:"index"`
}

// DemandGroup is the waiting work that requires the same labels and abilities.
type DemandGroup struct {
	Pool        string `json:"pool,omitempty" doc:"The first pool in the setting workers.pools that can run the work, or else whose labels meet the constraints"`
	Constraints string `json:"constraints" doc:"As for --constraint, separated by spaces; (other) stands for the groups beyond the 64 largest"`
	Abilities   string `json:"abilities,omitempty" doc:"What a node must offer, such as gvisor or device:gpu, separated by spaces"`

	Waiting     DemandSum `json:"waiting" doc:"What more nodes would start, including the tasks that arrays have yet to create"`
	HeldByQuota DemandSum `json:"held_by_quota" doc:"What a namespace's quota would hold back even then"`

	Unschedulable DemandSum `json:"unschedulable" doc:"What the pool's latest workers were too small for, or lacked an ability for"`

	LargestCPUMillis   int64 `json:"largest_cpu_millis" doc:"Of one waiting or unschedulable task"`
	LargestMemoryBytes int64 `json:"largest_memory_bytes" doc:"Of one waiting or unschedulable task"`

	LargestDevices *Devices `json:"largest_devices,omitempty" doc:"Of one waiting or unschedulable task"`
}

// DemandSum is what some tasks would reserve if they all ran at once.
type DemandSum struct {
	Tasks       int64 `json:"tasks"`
	CPUMillis   int64 `json:"cpu_millis"`
	MemoryBytes int64 `json:"memory_bytes"`

	Devices *Devices `json:"devices,omitempty"`
}

// Demand returns the CPU and memory that waiting work needs.
func (c *Client) Demand(ctx context.Context, opts ...CallOption) (*Demand, error) {
	return getAs[Demand](ctx, c, "get the demand", "/v1/cluster/demand", c.readQuery(opts))
}
