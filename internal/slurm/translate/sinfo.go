package translate

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
)

// SinfoOptions are for NewParser.
const SinfoOptions = `partition|p= nodes|n= states|t= Node|N summarize|s long|l noheader|h format|o= Format|O= all|a exact|e
	clusters|cluster|M= local noconvert version|V sort!|S= federation!`

// nodeGroup is a line of sinfo: nodes of a partition that look alike.
type nodeGroup struct {
	partition client.Partition
	isDefault bool
	nodes     []client.PartitionNode
}

// summaryLetters are the fields that add up over a group. Nodes that differ in any other get their own lines.
const summaryLetters = "DNCFA"

// nodeState returns the short and the long name.
func nodeState(n client.PartitionNode) (short, long string) {
	switch {
	case n.State == "down":
		return "down*", "down*"
	case n.State == "closed" && n.UsedCPUMillis > 0:
		return "drng", "draining"
	case n.State == "closed":
		return "drain", "drained"
	case n.UsedCPUMillis == 0:
		return "idle", "idle"
	case n.UsedCPUMillis < n.CPUMillis:
		return "mix", "mixed"
	}
	return "alloc", "allocated"
}

// windowFlag is Slurm's mark on the state of a node that is reserved for maintenance.
func windowFlag(n client.PartitionNode) string {
	if n.DrainAt == nil {
		return ""
	}
	return "$"
}

func windowReason(n client.PartitionNode) string {
	if n.DrainAt == nil {
		return ""
	}
	return "drain at " + timeText(*n.DrainAt, "")
}

func (g *nodeGroup) reason() string {
	if len(g.nodes) == 0 {
		return "none"
	}
	return cmp.Or(windowReason(g.nodes[0]), "none")
}

func ofNode(value func(client.PartitionNode) string) func(*nodeGroup) string {
	return func(g *nodeGroup) string {
		if len(g.nodes) == 0 {
			return "n/a"
		}
		return value(g.nodes[0])
	}
}

// counts returns how many nodes or CPUs are allocated, idle, unavailable, and there in all.
func (g *nodeGroup) counts(cpus bool) []string {
	var allocated, other, total int64
	for _, n := range g.nodes {
		size, used := int64(1), min(n.UsedCPUMillis, 1)
		if cpus {
			size = n.CPUMillis / 1000
			used = min(size, (n.UsedCPUMillis+999)/1000)
		}
		allocated, total = allocated+used, total+size
		if n.State != "up" {
			other += size - used
		}
	}
	return []string{itoa(allocated), itoa(total - allocated - other), itoa(other), itoa(total)}
}

func (g *nodeGroup) names() string {
	var names []string
	for _, n := range g.nodes {
		names = append(names, n.Name)
	}
	SortHosts(names)
	return Hostlist(names)
}

func gresOf(n client.PartitionNode) string {
	var list []string
	plain := n.Devices["gpu"]
	for kind, units := range n.Devices {
		if model, ok := strings.CutPrefix(kind, client.GPUModelPrefix); ok {
			list, plain = append(list, "gpu:"+model+":"+itoa(units)), plain-units
		} else if kind != "gpu" {
			list = append(list, kind+":"+itoa(units))
		}
	}
	if plain > 0 {
		list = append(list, "gpu:"+itoa(plain))
	}
	slices.Sort(list)
	return cmp.Or(strings.Join(list, ","), "(null)")
}

func nodeFields() []field[nodeGroup] {
	features := ofNode(func(n client.PartitionNode) string { return cmp.Or(strings.Join(n.Features, ","), "(null)") })
	return []field[nodeGroup]{
		{'P', "partition", "PARTITION", func(g *nodeGroup) string {
			if g.isDefault {
				return g.partition.Name + "*"
			}
			return g.partition.Name
		}},
		{'R', "partitionname", "PARTITION", func(g *nodeGroup) string { return g.partition.Name }},
		{'a', "available", "AVAIL", constant[nodeGroup]("up")},
		{'l', "time", "TIMELIMIT", func(g *nodeGroup) string { return limitText(time.Duration(g.partition.MaxTime), shortTime, "infinite") }},
		{'L', "defaulttime", "DEFAULTTIME", func(g *nodeGroup) string { return limitText(time.Duration(g.partition.Time), shortTime, "n/a") }},
		{'s', "size", "JOB_SIZE", constant[nodeGroup]("1-" + itoa(maxNodes))},
		{'D', "nodes", "NODES", func(g *nodeGroup) string { return itoa(len(g.nodes)) }},
		{'N', "nodelist", "NODELIST", (*nodeGroup).names},
		{'n', "nodehost", "HOSTNAMES", ofNode(func(n client.PartitionNode) string { return n.Name })},
		{'t', "statecompact", "STATE", ofNode(func(n client.PartitionNode) string {
			short, _ := nodeState(n)
			return short + windowFlag(n)
		})},
		{'T', "statelong", "STATE", ofNode(func(n client.PartitionNode) string {
			_, long := nodeState(n)
			return long + windowFlag(n)
		})},
		{'c', "cpus", "CPUS", ofNode(func(n client.PartitionNode) string { return itoa(n.CPUMillis / 1000) })},
		{'m', "memory", "MEMORY", ofNode(func(n client.PartitionNode) string { return itoa(n.MemoryBytes / mebibyte) })},
		{'G', "gres", "GRES", ofNode(gresOf)},
		{'f', "features", "AVAIL_FEATURES", features},
		{'b', "features_act", "ACTIVE_FEATURES", features},
		{'C', "cpusstate", "CPUS(A/I/O/T)", func(g *nodeGroup) string { return strings.Join(g.counts(true), "/") }},
		{'F', "nodeaiot", "NODES(A/I/O/T)", func(g *nodeGroup) string { return strings.Join(g.counts(false), "/") }},
		{'A', "nodeai", "NODES(A/I)", func(g *nodeGroup) string { return strings.Join(g.counts(false)[:2], "/") }},
		{'e', "freemem", "FREE_MEM", constant[nodeGroup]("N/A")},
		{'O', "cpusload", "CPU_LOAD", constant[nodeGroup]("N/A")},
		{'E', "reason", "REASON", (*nodeGroup).reason},
		{'V', "cluster", "CLUSTER", constant[nodeGroup](ClusterName)},
	}
}

func infoFormat(options Options) string {
	switch {
	case options.Has("Node") && options.Has("long"):
		return "%#N %.6D %#P %.11T %4c %.7m %#G %f"
	case options.Has("Node"):
		return "%#N  %.6D %.9P %6t"
	case options.Has("summarize"):
		return "%#P %.5a %.10l %.16F %N"
	case options.Has("long"):
		return "%#P %.5a %.10l %.10s %.6D %.11T %N"
	}
	return "%#P %.5a %.10l %.6D %.6t %N"
}

// WriteInfo prints partitions and nodes as sinfo does.
func WriteInfo(out io.Writer, options Options, cluster *client.PartitionList) error {
	columns, err := chooseColumns(options, infoFormat(options), nodeFields())
	if err != nil {
		return err
	}
	names, err := stepd.Hostnames(options.Value("nodes"))
	if err != nil {
		return err
	}
	states, partitions := options.List("states"), options.List("partition")
	nodes := slices.DeleteFunc(slices.Clone(cluster.Nodes), func(n client.PartitionNode) bool {
		_, long := nodeState(n)
		inState := slices.ContainsFunc(states, func(state string) bool { return strings.HasPrefix(long, strings.ToLower(state)) })
		return len(states) > 0 && !inState || len(names) > 0 && !slices.Contains(names, n.Name)
	})
	slices.SortFunc(nodes, func(a, b client.PartitionNode) int { return strings.Compare(a.Name, b.Name) })
	var groups []nodeGroup
	byLook := map[string]int{}
	for i, p := range cluster.Partitions {
		if len(partitions) > 0 && !slices.Contains(partitions, p.Name) {
			continue
		}
		empty := true
		for _, n := range nodes {
			if !slices.Contains(n.Partitions, p.Name) {
				continue
			}
			empty = false
			alone := nodeGroup{p, i == 0, []client.PartitionNode{n}}
			look := alone.look(columns, options.Has("Node"))
			if at, ok := byLook[look]; !ok {
				byLook[look], groups = len(groups), append(groups, alone)
			} else if !slices.ContainsFunc(groups[at].nodes, func(other client.PartitionNode) bool { return other.Name == n.Name }) {
				groups[at].nodes = append(groups[at].nodes, n)
			}
		}
		if empty && !options.Has("Node") {
			groups = append(groups, nodeGroup{partition: p, isDefault: i == 0})
		}
	}
	if options.Has("Node") {
		slices.SortStableFunc(groups, func(a, b nodeGroup) int { return strings.Compare(a.names(), b.names()) })
	}
	if order := options.Value("sort"); order != "" {
		if groups, err = sortGroups(groups, order, cluster); err != nil {
			return err
		}
	}
	if options.Has("long") && !options.Has("noheader") {
		fmt.Fprintln(out, time.Now().Format(dateLayout))
	}
	return writeTable(out, columns, groups, !options.Has("noheader"))
}

// sortGroups follows sinfo --sort, in which #P stands for the order of the setting.
func sortGroups(groups []nodeGroup, order string, cluster *client.PartitionList) ([]nodeGroup, error) {
	position := field[nodeGroup]{letter: '#', value: func(g *nodeGroup) string {
		return itoa(slices.IndexFunc(cluster.Partitions, func(p client.Partition) bool { return p.Name == g.partition.Name }))
	}}
	return sortRows(groups, strings.ReplaceAll(order, "#P", "#"), append(nodeFields(), position), func(g *nodeGroup, f field[nodeGroup]) string {
		if f.letter == 'l' {
			return fmt.Sprintf("%020d", cmp.Or(time.Duration(g.partition.MaxTime), maxTime))
		}
		return padNumber(f.value(g))
	})
}

// look is the same for the groups of one node that share a line.
func (g *nodeGroup) look(columns []column[nodeGroup], byNode bool) string {
	if byNode {
		return g.partition.Name + " " + g.names()
	}
	var values []string
	for _, c := range columns {
		if strings.IndexByte(summaryLetters, c.letter) < 0 {
			values = append(values, c.value(g))
		}
	}
	return strings.Join(values, "\x00")
}
