package stepd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/gang"
)

// This file has how many tasks and nodes a step gets, and how they are numbered, by the rules of Slurm 22.05.

// nodeSet has a bit for each node of a job, by rank.
type nodeSet uint64

func (s nodeSet) has(node int) bool { return s>>node&1 != 0 }

func setOf(nodes []int) (set nodeSet) {
	for _, node := range nodes {
		set |= 1 << node
	}
	return set
}

// nodeChoice limits the nodes that the queue may give to a step.
type nodeChoice struct{ required, excluded nodeSet }

// share is what a step has on one of its nodes. Shares are in the order of the job's nodes, and no later one is larger.
type share struct {
	ranks       []int // of its tasks
	uses, holds resources
	awaitsGPUs  int // how many must be free
	place           // once the step runs
}

// place is what the queue has chosen for a share.
type place struct {
	Node int   // its rank in the job
	GPUs []int // positions among that node's GPUs
}

// evenPart returns one part of an amount that is divided evenly. The first parts get the remainder.
func evenPart(amount, parts, index int) int { return (amount + parts - 1 - index) / parts }

// layOut sets the step's tasks, its shares' ranks, and its choice of nodes.
func (s *step) layOut(env environ) error {
	named, err := s.readNodeOptions()
	if err != nil {
		return err
	}
	usable := len(s.nodeNames)
	for node := range s.nodeNames {
		if s.choice.excluded.has(node) {
			usable--
		}
	}
	least, most, err := s.nodeRange(len(named), usable)
	if err != nil {
		return err
	}
	total := s.totalTasks(env)
	if total != "" { // a node without a task is left out
		least, most = min(least, max(1, number(total))), min(most, max(1, number(total)))
	}
	switch {
	case len(s.nodeNames) == 1 && number(s.given["nodes"]) > 1, len(s.nodeNames) == 1 && least > 1:
		return fmt.Errorf("%s would run on several nodes, and the job has only one: ask sbatch for them with --nodes", s.command[0])
	case least > usable:
		return reject("the step asks for %d node(s), and may use %d of the job's: lower --nodes", least, usable)
	}
	nodes := min(most, usable)
	if len(named) > nodes {
		s.warning = fmt.Sprintf("the step runs on %d node(s), so the rest of --nodelist is left out, as in Slurm", nodes)
		named = named[:nodes]
	}
	s.choice.required = setOf(named)
	if s.given.has("relative") {
		s.choice.required = (1<<nodes - 1) << number(s.given["relative"])
	}
	if err := s.countTasks(total, nodes, env); err != nil {
		return err
	}
	return s.distribute(nodes, env)
}

// readNodeOptions returns the nodes of --nodelist, and excludes those of --exclude and those before --relative.
func (s *step) readNodeOptions() (named []int, err error) {
	named, strangers, err := s.findNodes("nodelist")
	excluded, _, excludeErr := s.findNodes("exclude")
	if err := cmp.Or(err, excludeErr); err != nil {
		return nil, err
	}
	s.choice.excluded = setOf(excluded)
	switch {
	case len(strangers) > 0:
		return nil, reject("%.64s is not among the job's nodes: Requested node configuration is not available", strangers[0])
	case setOf(named)&s.choice.excluded != 0:
		return nil, reject("a node of --nodelist is also in --exclude")
	case !s.given.has("relative"):
		return named, nil
	case s.given["nodelist"] != "" || s.given["exclude"] != "":
		return nil, reject("-r,--relative not allowed with -w,--nodelist or -x,--exclude")
	}
	first, err := strconv.Atoi(s.given["relative"])
	if err != nil || first < 0 || first >= len(s.nodeNames) {
		return nil, reject("--relative=%.20s: want 0 to %d", s.given["relative"], len(s.nodeNames)-1)
	}
	s.choice.excluded = 1<<first - 1
	return nil, nil
}

// findNodes returns the ranks of the job's nodes in an option's list, each once, and the other names.
func (s *step) findNodes(option string) (nodes []int, strangers []string, _ error) {
	list := s.given[option]
	if strings.Contains(list, "/") {
		return nil, nil, fmt.Errorf("--%s cannot read a file: pass the names, as in --%[1]s=$(paste -sd, FILE)", option)
	}
	names, err := Hostnames(strings.Join(strings.Fields(list), ","))
	if err != nil {
		return nil, nil, reject("--%s: %w", option, err)
	}
	for _, name := range names {
		switch node := findNode(s.nodeNames, name); {
		case node < 0:
			strangers = append(strangers, name)
		case !slices.Contains(nodes, node):
			nodes = append(nodes, node)
		}
	}
	return nodes, strangers, nil
}

// findNode returns -1 for none. It also takes a name without its domain, and the name
// that squeue shows for a node, in whose host name hyphens have replaced some characters.
func findNode(hosts []string, name string) int {
	if node := slices.Index(hosts, name); node >= 0 {
		return node
	}
	return slices.IndexFunc(hosts, func(host string) bool {
		short, _, _ := strings.Cut(host, ".")
		return short == name || slices.EqualFunc([]rune(host), []rune(name), func(h, n rune) bool { return h == n || h == '-' && !isInHostName(n) })
	})
}

func isInHostName(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '.' || r == '_'
}

// nodeRange returns how many nodes the step may have, given how many it names and how many it may use.
func (s *step) nodeRange(named, usable int) (least, most int, _ error) {
	text := s.given["nodes"]
	if text == "" {
		nodes := cmp.Or(named, usable, 1)
		return nodes, nodes, nil
	}
	low, high, isRange := strings.Cut(text, "-")
	if !isRange {
		high = low
	}
	least, most = number(low), number(high)
	if least < 1 || most < least {
		return 0, 0, fmt.Errorf("--nodes=%.20s: want a number, or a range such as 2-4", text)
	}
	return least, most, nil
}

// totalTasks returns "" if nothing gives one. A total overrides --ntasks-per-node, even if it is inherited.
func (s *step) totalTasks(env environ) string {
	inherited := cmp.Or(env["SLURM_NTASKS"], env["SLURM_NPROCS"])
	if s.given.has("pty") { // a terminal is for one task
		return cmp.Or(s.given["ntasks"], s.given["ntasks-per-node"], inherited, env["SLURM_NTASKS_PER_NODE"], "1")
	}
	return cmp.Or(s.given["ntasks"], inherited)
}

// countTasks takes the result of totalTasks. If nothing gives a number, --cpus-per-task fills the nodes.
func (s *step) countTasks(total string, nodes int, env environ) error {
	perNode := cmp.Or(s.given["ntasks-per-node"], env["SLURM_NTASKS_PER_NODE"])
	switch {
	case total != "":
		s.tasks = number(total)
	case perNode != "":
		s.tasks = nodes * min(number(perNode), maxTasks+1)
	case s.ownCPUs && s.cpus > 0:
		s.tasks = nodes * max(1, number(env["SLURM_CPUS_ON_NODE"])/s.cpus)
	default:
		s.tasks = nodes
	}
	if s.tasks < 1 || s.tasks > nodes*maxTasks {
		return fmt.Errorf("the step asks for %q tasks: want 1 to %d%s", cmp.Or(total, perNode, strconv.Itoa(s.tasks)), maxTasks, s.onEachNode())
	}
	if limit := number(s.given["ntasks-per-node"]); limit > 0 && s.tasks > nodes*limit {
		s.warning = fmt.Sprintf("the step has %d tasks, so --ntasks-per-node=%d is ignored, as in Slurm: pass --ntasks=%d instead", s.tasks, limit, nodes*limit)
		delete(s.given, "ntasks-per-node")
	}
	return nil
}

// distribute gives each node its ranks. Only the part of --distribution that is about nodes counts, since no task is bound to a CPU.
func (s *step) distribute(nodes int, env environ) error {
	distribution := strings.ToLower(cmp.Or(s.given["distribution"], env["SLURM_DISTRIBUTION"]))
	methods, packing, _ := strings.Cut(distribution, ",")
	method, _, _ := strings.Cut(methods, ":")
	switch {
	case len(s.nodeNames) == 1:
	case env["SLURM_HOSTFILE"] != "" && s.given["nodelist"] == "":
		return errors.New("SLURM_HOSTFILE is not supported: unset it, and use --nodelist with --distribution=block or cyclic")
	case !slices.Contains([]string{"", "*", "block", "cyclic", "nopack"}, method) || packing != "" && packing != "nopack":
		return fmt.Errorf("--distribution=%.40s is not supported: want block or cyclic", distribution)
	}
	s.cyclic = method == "cyclic" && nodes > 1
	next := 0
	for nodeID := range nodes {
		ranks := make([]int, evenPart(s.tasks, nodes, nodeID))
		for localID := range ranks {
			ranks[localID] = next
			if s.cyclic {
				ranks[localID] = localID*nodes + nodeID
			}
			next++
		}
		s.shares = append(s.shares, &share{ranks: ranks})
	}
	return nil
}

// takePlaces gives the step what the queue has chosen for it.
func (s *step) takePlaces(places []place, job gang.Member) error {
	if len(places) != len(s.shares) {
		return errors.New("the job's supervisor has read the step's options in another way")
	}
	for i, share := range s.shares {
		share.place = places[i]
	}
	s.job, s.nodeID = job, slices.IndexFunc(places, func(p place) bool { return p.Node == job.Rank })
	return nil
}

// run is a sequence of a step's nodes that have the same number of tasks.
type run struct{ first, nodes, tasks int }

func (s *step) runs() (runs []run) {
	for nodeID, share := range s.shares {
		if last := len(runs) - 1; last >= 0 && runs[last].tasks == len(share.ranks) {
			runs[last].nodes++
		} else {
			runs = append(runs, run{nodeID, 1, len(share.ranks)})
		}
	}
	return runs
}

// describeLayout sets the variables that tell a task where it and the others are.
func (s *step) describeLayout(env environ) {
	var names, counts []string
	for _, share := range s.shares {
		names = append(names, s.nodeNames[share.Node])
	}
	for _, r := range s.runs() {
		counts = append(counts, strings.TrimSuffix(fmt.Sprintf("%d(x%d)", r.tasks, r.nodes), "(x1)"))
	}
	env["SLURM_STEP_NODELIST"], env["SLURM_NODEID"] = strings.Join(names, ","), strconv.Itoa(max(s.nodeID, 0))
	env.set("SLURM_STEP_NUM_NODES SLURM_NNODES", strconv.Itoa(len(s.shares)))
	env["SLURM_JOB_NUM_NODES"] = strconv.Itoa(len(s.nodeNames)) // a caller outside the job lacks it
	env.set("SLURM_NTASKS SLURM_NPROCS SLURM_STEP_NUM_TASKS", strconv.Itoa(s.tasks))
	env.set("SLURM_TASKS_PER_NODE SLURM_STEP_TASKS_PER_NODE", strings.Join(counts, ","))
	if len(s.nodeNames) == 1 {
		return
	}
	if perNode := s.given["ntasks-per-node"]; perNode != "" {
		env["SLURM_NTASKS_PER_NODE"] = perNode
	}
	env.set("HOSTNAME SLURMD_NODENAME", s.nodeNames[s.local().Node])
}

// processMapping tells MPICH which ranks share a node. It repeats the list until all ranks have one.
func (s *step) processMapping() string {
	runs := s.runs()
	if s.cyclic {
		runs = []run{{0, len(s.shares), 1}}
	}
	mapping := "(vector"
	for _, r := range runs {
		mapping += fmt.Sprintf(",(%d,%d,%d)", r.first, r.nodes, r.tasks)
	}
	return mapping + ")"
}
