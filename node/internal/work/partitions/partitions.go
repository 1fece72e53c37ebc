// Package partitions holds the setting slurm.partitions, and finds each partition's nodes.
// Only the command line acts on a partition: the jobs that it builds are checked like any other.
//
// It starts no goroutines and has no locks.
package partitions

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/units"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/work/pools"
)

const (
	maxPartitions = 64
	// maxPaths leaves some of a task's 64 mounts for its home and its directories.
	maxPaths = 56
	// maxPreemptibleGrace is the limit of a preemptible task.
	maxPreemptibleGrace = 2 * time.Minute
)

// builtIn serves until an admin defines a partition.
var builtIn = entry{Partition: client.Partition{Name: "batch"}}

var setting = settings.Define("slurm.partitions", "Partitions for sbatch and srun, each with a name and optionally its nodes, shared paths and limits. The first is the default.",
	entries{}, checkAll)

func checkAll(list entries) error {
	return settings.NamedList(maxPartitions, func(e entry) (string, error) { return e.Name, check(e.partition()) })(list)
}

func check(p client.Partition) error {
	for _, entry := range p.Paths {
		dir := strings.TrimSuffix(entry, ":rw")
		if !path.IsAbs(dir) || dir != path.Clean(dir) || dir == "/" || strings.Contains(dir, ":") {
			return fmt.Errorf("paths: %.200q is not a directory such as /data or /scratch:rw", entry)
		}
	}
	for _, c := range p.Constraints {
		_, known := display.Number[fsm.Operator](display.OperatorNames, c.Op)
		needsValues := c.Op == "in" || c.Op == "not_in"
		if !known || c.Key == "" || needsValues != (len(c.Values) > 0) {
			return errors.New("constraints: each needs a key and the op exists or not_exists, or else in or not_in with values")
		}
	}
	if p.MemoryPerCPU != "" {
		if size, err := units.ParseSize(p.MemoryPerCPU); err != nil || size < 4<<20 {
			return errors.New("memory_per_cpu must be a size of at least 4MiB, such as 2GiB")
		}
	}
	if size, err := units.ParseSize(p.Tmp); p.Tmp != "" && (err != nil || size < 16<<20) {
		return errors.New("tmp must be a size of at least 16MiB, such as 20GiB")
	}
	if _, err := time.LoadLocation(p.TimeZone); err != nil || p.TimeZone == "Local" {
		return errors.New("time_zone must be a name such as Europe/Berlin")
	}
	switch {
	case len(p.Paths) > maxPaths:
		return fmt.Errorf("too many paths: %d (max %d)", len(p.Paths), maxPaths)
	case !slices.Contains([]string{"", "rw", "ro", "none"}, p.Home):
		return errors.New("home must be rw, ro or none")
	case p.MaxTime != 0 && p.Time > p.MaxTime:
		return errors.New("time must not exceed max_time")
	case p.GPUs < 0:
		return errors.New("gpus must not be negative")
	case p.Preemptible && time.Duration(p.Grace) > maxPreemptibleGrace:
		return fmt.Errorf("the grace of a preemptible partition is at most %s", maxPreemptibleGrace)
	}
	return nil
}

// List returns the partitions and their nodes.
func List(state *fsm.State) client.PartitionList {
	list := client.PartitionList{Nodes: []client.PartitionNode{}, Elastic: len(pools.All(state)) > 0}
	for _, e := range setting.Get(state) {
		list.Partitions = append(list.Partitions, e.partition())
	}
	if len(list.Partitions) == 0 {
		list.Partitions = []client.Partition{builtIn.partition()}
	}
	for _, n := range state.Nodes() {
		if n.Removed || n.CPUMillis == 0 || n.Retiring {
			continue
		}
		if earlier, is := state.Node(n.Predecessor); is {
			n.UsedCPUMillis += earlier.UsedCPUMillis
		}
		disk, _ := fsm.NodeDisks.Get(state, string(n.ID))
		node := show(n, disk)
		if window, _ := fsm.DrainWindows.Get(state, string(n.ID)); !window.Started {
			node.DrainAt = display.OptionalTime(window.At)
		}
		for _, p := range list.Partitions {
			if has(p, n.Labels) {
				node.Partitions = append(node.Partitions, p.Name)
			}
		}
		if len(node.Partitions) > 0 {
			list.Nodes = append(list.Nodes, node)
			list.Offered = append(list.Offered, fsm.AccountPaths(n.Abilities)...)
		}
	}
	slices.Sort(list.Offered)
	list.Offered = slices.Compact(list.Offered)
	return list
}

func has(p client.Partition, labels []fsm.Label) bool {
	for _, c := range p.Constraints {
		op, _ := display.Number[fsm.Operator](display.OperatorNames, c.Op) // check has seen it
		constraint := fsm.Constraint{Key: c.Key, Op: op, Values: slices.Sorted(slices.Values(c.Values))}
		if !constraint.Matches(labels) {
			return false
		}
	}
	return true
}

func show(n fsm.NodeView, disk fsm.NodeDisk) client.PartitionNode {
	node := client.PartitionNode{
		Name: cmp.Or(n.Name, string(n.ID)), State: "up", Devices: display.Devices(n.Devices.Total),
		CPUMillis: int64(n.CPUMillis), UsedCPUMillis: n.UsedCPUMillis, MemoryBytes: int64(n.MemoryBytes),
	}
	offer := fsm.DeviceOfferOf(n.Abilities)
	node.SharedGPUSlots = offer.Units.Count("gpu") - offer.ForOneTask().Count("gpu")
	switch {
	case !n.Up():
		node.State = "down"
	case n.Closed() || disk.Full:
		node.State = "closed"
	}
	for _, label := range n.Labels {
		node.Features = append(node.Features, label.Key)
	}
	return node
}
