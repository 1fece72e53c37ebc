package translate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/units"
)

// DescribeNodes returns the lines of scontrol show node, for some nodes or for all.
func DescribeNodes(cluster *client.PartitionList, names []string) (entries [][]string, err error) {
	nodes, err := named(cluster.Nodes, names, "Node", func(n client.PartitionNode) string { return n.Name })
	for _, n := range nodes {
		_, state := nodeState(n)
		features := cmp.Or(strings.Join(n.Features, ","), "(null)")
		entries = append(entries, []string{
			"NodeName=" + n.Name,
			fmt.Sprintf("CPUAlloc=%d CPUEfctv=%d CPUTot=%[2]d", (n.UsedCPUMillis+999)/1000, n.CPUMillis/1000),
			"AvailableFeatures=" + features, "ActiveFeatures=" + features, "Gres=" + gresOf(n),
			"RealMemory=" + itoa(n.MemoryBytes/mebibyte),
			"State=" + strings.ToUpper(state) + " ThreadsPerCore=1",
			"Partitions=" + strings.Join(n.Partitions, ","),
			fmt.Sprintf("CfgTRES=cpu=%d,mem=%s,billing=%[1]d", n.CPUMillis/1000, sizeText(n.MemoryBytes/mebibyte)),
		})
		if reason := windowReason(n); reason != "" {
			last := &entries[len(entries)-1]
			*last = append(*last, "Reason="+reason)
		}
	}
	return entries, err
}

// DescribePartitions is DescribeNodes for scontrol show partition.
func DescribePartitions(cluster *client.PartitionList, names []string) (entries [][]string, err error) {
	partitions, err := named(cluster.Partitions, names, "Partition", func(p client.Partition) string { return p.Name })
	for _, p := range partitions {
		g := nodeGroup{nodes: nodesOf(cluster, p)}
		isDefault, preemption := "NO", "OFF"
		if p.Name == cluster.Partitions[0].Name {
			isDefault = "YES"
		}
		if p.Preemptible {
			preemption = "REQUEUE"
		}
		entries = append(entries, []string{
			"PartitionName=" + p.Name,
			"AllowGroups=ALL AllowAccounts=ALL AllowQos=ALL",
			"Default=" + isDefault,
			"DefaultTime=" + limitText(time.Duration(p.Time), longTime, "NONE"),
			"MaxNodes=" + itoa(maxNodes) + " MaxTime=" + limitText(time.Duration(p.MaxTime), longTime, "UNLIMITED"),
			"Nodes=" + cmp.Or(g.names(), "(null)"),
			"PreemptMode=" + preemption,
			fmt.Sprintf("State=UP TotalCPUs=%s TotalNodes=%d", g.counts(true)[3], len(g.nodes)),
			fmt.Sprintf("DefMemPerCPU=%d MaxMemPerNode=UNLIMITED", defaultMiBPerCPU(p, g.nodes)),
		})
	}
	return entries, err
}

// defaultMiBPerCPU is 0 for a partition that sets none and has no nodes.
func defaultMiBPerCPU(p client.Partition, nodes []client.PartitionNode) int64 {
	bytes, _ := units.ParseSize(p.MemoryPerCPU) // the server has checked it
	if bytes == 0 {
		for _, n := range nodes {
			share := n.MemoryBytes * 1000 / n.CPUMillis
			bytes = min(cmp.Or(bytes, share), share)
		}
	}
	return bytes / mebibyte
}

func named[T any](all []T, names []string, kind string, nameOf func(T) string) (chosen []T, err error) {
	if len(names) == 0 {
		return all, nil
	}
	for _, name := range names {
		at := slices.IndexFunc(all, func(item T) bool { return nameOf(item) == name })
		if at < 0 {
			return nil, fmt.Errorf("%s %s not found", kind, name)
		}
		chosen = append(chosen, all[at])
	}
	return chosen, nil
}

// DescribeConfig returns the lines of scontrol show config that have a meaning here. They are those of the default partition.
func DescribeConfig(cluster *client.PartitionList, version string, minJobAge time.Duration) []string {
	p := cluster.Partitions[0]
	lines := []string{"Configuration data as of " + timeText(time.Now(), "")}
	for _, setting := range [][2]string{
		{"AccountingStorageEnforce", "none"}, {"AccountingStorageType", "accounting_storage/slurmdbd"}, {"ClusterName", ClusterName},
		{"DependencyParameters", "(null)"}, {"JobRequeue", "1"},
		{"KillWait", fmt.Sprintf("%.0f sec", cmp.Or(time.Duration(p.Grace), defaultGrace).Seconds())},
		{"MaxArraySize", itoa(maxElements)}, {"MinJobAge", fmt.Sprintf("%.0f sec", minJobAge.Seconds())}, {"MpiDefault", "none"},
		{"PropagateResourceLimits", "NOFILE,STACK"}, {"SelectType", "select/cons_tres"}, {"SelectTypeParameters", "CR_CPU_MEMORY"},
		{"SLURM_VERSION", version}, {"TmpFS", "/tmp"},
	} {
		lines = append(lines, fmt.Sprintf("%-23s = %s", setting[0], setting[1]))
	}
	return lines
}
