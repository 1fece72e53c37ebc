package translate

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
)

// This file decides how many nodes a job gets, and divides its tasks among them.
// A job of several nodes is a gang, so it reserves the same on each, and its size is fixed at submission.

// maxNodes is the size of the largest gang.
const maxNodes = 64

// fit returns a builder that has chosen the job's nodes and resources. It takes the fewest nodes
// that fit, or with --spread-job the most. If no number fits, the job fails or waits with the fewest.
func (s *Submission) fit(p client.Partition) *builder {
	counter := &builder{Submission: s}
	sizes := counter.countNodes()
	if counter.err != nil {
		return counter
	}
	present := int64(len(nodesOf(s.Cluster, p)))
	sizes.most = max(sizes.fewest, min(sizes.most, present, maxNodes))
	spreads := s.Options.Has("spread-job")
	var chosen *builder
	for size := sizes.fewest; size <= sizes.most; size++ {
		b := &builder{Submission: s, partition: p, env: map[string]string{}, size: size, largestSize: sizes.most, warnings: slices.Clone(counter.warnings)}
		b.chooseResources()
		fits := b.err == nil && b.hasEnoughNodes(spreads)
		if fits || chosen == nil {
			chosen = b
		}
		if fits && !spreads {
			break
		}
	}
	return chosen
}

func nodesOf(cluster *client.PartitionList, p client.Partition) []client.PartitionNode {
	return slices.DeleteFunc(slices.Clone(cluster.Nodes), func(n client.PartitionNode) bool { return !slices.Contains(n.Partitions, p.Name) })
}

// hasEnoughNodes counts on nodes that are down or may be started, unless onlyUp is set.
func (b *builder) hasEnoughNodes(onlyUp bool) bool {
	if b.Cluster.Elastic && !onlyUp {
		return true
	}
	var count int64
	for _, n := range b.nodes {
		if n.State == "up" || !onlyUp {
			count++
		}
	}
	return count >= b.size
}

// nodeRange is the numbers of nodes that a job's options allow.
type nodeRange struct {
	fewest, most int64
	cause        Option // which has set fewest
}

func (r *nodeRange) atLeast(nodes int64, cause Option) {
	if nodes > r.fewest {
		r.fewest, r.cause = nodes, cause
	}
}

func (b *builder) countNodes() nodeRange {
	r := b.askedNodes()
	tasks := b.askedTasks()
	if tasks > 0 {
		b.limitByTasks(&r, tasks)
	}
	if o, _ := b.Options.Last("nodelist"); o.Value != "" {
		b.limitByNames(&r, o)
	}
	b.limitByGPUs(&r)
	if r.fewest > maxNodes {
		b.check(r.cause, fmt.Errorf("the job needs %d nodes, and one job can have at most %d: divide the work, for example with --array", r.fewest, maxNodes))
	}
	divisible := tasks > 0 || b.Options.Has("nodes", "gpus")
	if !divisible {
		r.most = r.fewest
	}
	return r
}

// askedNodes reads --nodes=MIN[-MAX].
func (b *builder) askedNodes() nodeRange {
	o, ok := b.Options.Last("nodes")
	if !ok {
		return nodeRange{fewest: 1, most: math.MaxInt32}
	}
	first, last, isRange := strings.Cut(o.Value, "-")
	if !isRange {
		last = first
	}
	fewest, err := parseCount(first)
	b.check(o, err)
	most, err := parseCount(last)
	b.check(o, err)
	if most < fewest {
		b.check(o, errors.New("the maximum is less than the minimum"))
	}
	return nodeRange{fewest, most, o}
}

// askedTasks returns the total that the options give, or 0.
func (b *builder) askedTasks() int64 {
	if b.Options.Has("ntasks", "ntasks-per-node") {
		return b.count("ntasks", 0)
	}
	return b.tasksByGPUs()
}

func (b *builder) limitByTasks(r *nodeRange, tasks int64) {
	if tasks < r.fewest {
		b.warnings = append(b.warnings, fmt.Sprintf("%s: %d task(s) cannot use %d nodes, so the job gets %[2]d, as in Slurm", r.cause, tasks, r.fewest))
		r.fewest = tasks
	}
	r.most = min(r.most, tasks)
	perNode := b.count("ntasks-per-node", tasks)
	o, _ := b.Options.Last("ntasks", "ntasks-per-node")
	r.atLeast(divideUp(tasks, perNode), o)
	if r.fewest > r.most {
		b.check(o, fmt.Errorf("%d tasks with %d per node need %d nodes, and --nodes allows %d", tasks, perNode, r.fewest, r.most))
	}
}

// limitByNames gives the job all nodes of --nodelist, or any of them if other options allow only fewer.
func (b *builder) limitByNames(r *nodeRange, o Option) {
	names, err := stepd.Hostnames(o.Value)
	b.check(o, err)
	slices.Sort(names)
	named := int64(len(slices.Compact(names)))
	if named < r.fewest {
		b.check(o, fmt.Errorf("the job needs %d node(s), and this names %d: name all of them, or use --exclude", r.fewest, named))
	}
	if named <= r.most {
		r.atLeast(named, o)
		r.most = named
	}
}

// limitByGPUs follows a total of GPUs that comes with a number for each node. On one node, the total alone counts.
func (b *builder) limitByGPUs(r *nodeRange) {
	ofGres, _ := parseDevices(b.Options.Value("gres")) // chooseDevices reports the error
	total, perNode := gpuCount(b.Options.Value("gpus")), gpuCount(b.Options.Value("gpus-per-node"))
	if perNode == 0 {
		perNode = ofGres["gpu"]
	}
	staysOnOne := r.most == 1 || r.fewest == 1 && total <= perNode
	if total == 0 || perNode == 0 || staysOnOne {
		return
	}
	o, _ := b.Options.Last("gpus")
	nodes := total / perNode
	if total%perNode != 0 || nodes < r.fewest || nodes > r.most {
		b.check(o, fmt.Errorf("this total does not match %d GPU(s) on each of the job's nodes: give only one of the two", perNode))
	}
	r.atLeast(nodes, o)
	r.most = nodes
}

func divideUp(total, parts int64) int64 { return (total + parts - 1) / parts }

// countTasks needs the number of nodes.
func (b *builder) countTasks() {
	perNode := b.count("ntasks-per-node", 0)
	b.tasks = b.askedTasks()
	given := b.tasks > 0 || perNode > 0 || b.size > 1 && b.Options.Has("gpus-per-task")
	if b.tasks == 0 {
		b.tasks = b.size * max(perNode, 1)
	}
	if given || b.isStep() {
		b.describeTasks()
	}
	if perNode > 0 {
		b.env["SLURM_NTASKS_PER_NODE"] = itoa(perNode)
	}
}

func (b *builder) describeTasks() {
	b.env["SLURM_NTASKS"], b.env["SLURM_NPROCS"] = itoa(b.tasks), itoa(b.tasks)
	b.env["SLURM_TASKS_PER_NODE"] = b.spread(b.tasks)
}

// tasksOnNode is the number of the first node, for which every node reserves.
func (b *builder) tasksOnNode() int64 { return divideUp(b.tasks, b.size) }

// spread divides a total among the nodes, and writes it in Slurm's form, such as 3,2(x2). The first nodes get one more.
func (b *builder) spread(total int64) string {
	each, larger := total/b.size, total%b.size
	var parts []string
	for _, group := range []struct{ amount, nodes int64 }{{each + 1, larger}, {each, b.size - larger}} {
		switch {
		case group.nodes == 1:
			parts = append(parts, itoa(group.amount))
		case group.nodes > 1:
			parts = append(parts, fmt.Sprintf("%d(x%d)", group.amount, group.nodes))
		}
	}
	return strings.Join(parts, ",")
}

// formGang makes a job of several nodes a gang. It refuses the options that make no difference only on one node.
func (b *builder) formGang() {
	if b.size == 1 {
		return
	}
	b.step.Gang, b.step.GangEndsWithFirst = int(b.size), true
	b.env["SLURM_JOB_NUM_NODES"], b.env["SLURM_NNODES"] = itoa(b.size), itoa(b.size)
	if perGPU := b.Options.Value("cpus-per-gpu"); perGPU != "" {
		b.env["SLURM_CPUS_PER_GPU"] = perGPU
	}
	refuse := func(name, why string) {
		if o, ok := b.Options.Last(name); ok {
			b.check(o, fmt.Errorf("not supported for a job of %d nodes: %s", b.size, why))
		}
	}
	refuse("contiguous", "name the nodes with --nodelist")
	refuse("overcommit", "ask for a CPU for each task, and give --overcommit to srun inside the job")
	if value := b.Options.Value("no-kill"); value != "off" {
		refuse("no-kill", "the loss of any node ends the job, or requeues it")
	}
	if !b.Options.Has("ntasks-per-node") {
		refuse("ntasks-per-socket", "use --ntasks-per-node")
	}
	if strings.Contains(b.Options.Value("constraint"), "[") {
		refuse("constraint", "brackets cannot keep all nodes to one of the features, so name that one")
	}
	if o, ok := b.Options.Last("distribution"); ok {
		b.env["SLURM_DISTRIBUTION"] = o.Value
		amongNodes := strings.ToLower(o.Value[:strings.IndexAny(o.Value+":", ":,")])
		if !slices.Contains([]string{"block", "cyclic", "*"}, amongNodes) {
			refuse("distribution", "want block or cyclic")
		}
	}
}
