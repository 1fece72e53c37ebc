package translate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/units"
)

const (
	// minMemoryMiB leaves the programs around a script enough to start.
	minMemoryMiB = 16
	// Slurm does not limit processes and threads, so a job gets many more than a task's default.
	basePIDs, pidsPerCPU = 4096, 128
	defaultGrace         = 30 * time.Second
	// nameLabel is the label by which --nodelist and --exclude find a node.
	nameLabel = "name"
)

var memoryOptions = []string{"mem", "mem-per-cpu", "mem-per-gpu"}

// count returns an option's number, or fallback.
func (b *builder) count(name string, fallback int64) int64 {
	o, ok := b.Options.Last(name)
	if !ok {
		return fallback
	}
	n, err := parseCount(o.Value)
	b.check(o, err)
	return max(n, 1)
}

// chooseResources sets what the job reserves on each of its nodes.
func (b *builder) chooseResources() {
	b.countTasks()
	b.chooseNodes()
	b.chooseDevices()
	b.chooseCPUs()
	b.chooseMemory()
}

// parseDevices reads NAME[:MODEL][:COUNT], separated by commas.
func parseDevices(list string) (client.Devices, error) {
	devices := client.Devices{}
	for entry := range strings.SplitSeq(strings.ToLower(list), ",") {
		parts := strings.Split(strings.TrimPrefix(strings.TrimPrefix(entry, "gres:"), "gres/"), ":")
		count := int64(1)
		if n, err := strconv.ParseUint(parts[len(parts)-1], 10, 16); err == nil && len(parts) > 1 {
			count, parts = int64(n), parts[:len(parts)-1]
		}
		switch {
		case count == 0 || entry == "none":
		case len(parts) > 2 || len(parts) == 2 && parts[0] != "gpu" || slices.Contains(parts, ""):
			return nil, errors.New("want a number of GPUs, with or without a model, as in --gres=gpu:a100:2 or --gpus=2")
		default:
			devices[parts[0]] += count
			if len(parts) == 2 {
				model := strings.NewReplacer("_", "-", ".", "-").Replace(parts[1]) // a node's models have only hyphens
				devices[client.GPUModelPrefix+model] += count
			}
		}
	}
	return devices, nil
}

// parseGPUs reads the value of an option such as --gpus.
func parseGPUs(list string) (client.Devices, error) {
	return parseDevices("gpu:" + strings.ReplaceAll(list, ",", ",gpu:"))
}

// gpusOnNode returns one node's part of the GPUs that an option names.
func (b *builder) gpusOnNode(o Option, named int64) int64 {
	perTask := gpuCount(b.Options.Value("gpus-per-task"))
	switch {
	case o.Name == "gpus-per-node":
		return named
	case o.Name == "gpus-per-task":
		return named * b.tasksOnNode()
	case named == perTask*b.tasks:
		return perTask * b.tasksOnNode()
	case named%b.size != 0:
		b.check(o, fmt.Errorf("each of the job's %d nodes gets the same number of GPUs: give a multiple of %[1]d, or use --gpus-per-node", b.size))
	}
	return named / b.size
}

func (b *builder) chooseDevices() {
	b.step.Devices = client.Devices{}
	gres, hasGres := b.Options.Last("gres")
	if hasGres {
		devices, err := parseDevices(gres.Value)
		b.check(gres, err)
		maps.Copy(b.step.Devices, devices)
	}
	for _, name := range []string{"gpus-per-task", "gpus-per-node", "gpus"} { // the last is the total
		o, ok := b.Options.Last(name)
		if !ok {
			continue
		}
		for kind := range b.step.Devices {
			if kind == "gpu" || strings.HasPrefix(kind, client.GPUModelPrefix) {
				delete(b.step.Devices, kind)
			}
		}
		gpus, err := parseGPUs(o.Value)
		b.check(o, err)
		for kind, named := range gpus {
			b.step.Devices[kind] = b.gpusOnNode(o, named)
		}
		b.env["SLURM_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))] = o.Value
	}
	if !hasGres && !b.Options.Has("gpus-per-task", "gpus-per-node", "gpus") && b.partition.GPUs > 0 {
		b.step.Devices["gpu"] = int64(b.partition.GPUs)
	}
	if binding := b.Options.Value("gpu-bind"); binding != "" {
		b.env["SLURM_GPU_BIND"] = binding
	}
	if gpus := b.step.Devices["gpu"]; gpus > 0 {
		b.env["SLURM_GPUS_ON_NODE"] = itoa(gpus)
	}
	b.narrow([]string{"gres", "gpus", "gpus-per-node", "gpus-per-task"}, "has these devices: "+b.step.Devices.String(), func(n client.PartitionNode) bool {
		for kind, units := range b.step.Devices {
			if n.Devices[kind] < units {
				return false
			}
		}
		return true
	})
}

// narrow keeps the nodes that fit. If none is left, and none can be started, it blames one of some options.
func (b *builder) narrow(options []string, what string, fits func(client.PartitionNode) bool) {
	had := len(b.nodes) > 0
	b.nodes = slices.DeleteFunc(b.nodes, func(n client.PartitionNode) bool { return !fits(n) })
	if !had || len(b.nodes) > 0 || b.Cluster.Elastic {
		return
	}
	if b.largestSize > b.size {
		what += fmt.Sprintf(", nor does the job fit on up to %d nodes", b.largestSize)
	}
	err := fmt.Errorf("no suitable node of partition %s %s; see sinfo -Nl", b.partition.Name, what)
	if o, ok := b.Options.Last(options...); ok {
		err = o.Errorf("%w", err)
	}
	b.fail(err)
}

// least returns the smallest value among the nodes that are left, or 0.
func (b *builder) least(value func(client.PartitionNode) int64) (least int64) {
	for i, n := range b.nodes {
		if i == 0 || value(n) < least {
			least = value(n)
		}
	}
	return least
}

func (b *builder) chooseCPUs() {
	perTask := b.count("cpus-per-task", 1)
	if b.Options.Has("cpus-per-task") {
		b.env["SLURM_CPUS_PER_TASK"] = itoa(perTask)
	}
	b.cpus = max(b.tasksOnNode()*perTask, b.count("mincpus", 1), b.step.Devices["gpu"]*b.count("cpus-per-gpu", 0))
	b.narrow([]string{"cpus-per-task", "ntasks", "ntasks-per-node", "mincpus", "cpus-per-gpu"}, fmt.Sprintf("has %d CPUs", b.cpus),
		func(n client.PartitionNode) bool { return n.CPUMillis >= b.cpus*1000 })
	if b.Options.Has("exclusive") {
		b.slurm.Exclusive = true
		o, _ := b.oneOf(memoryOptions)
		if mib, err := stepd.ParseSize(o.Value); err == nil && o.Name == "mem" {
			b.requireMemory([]string{"mem"}, mib)
		}
		b.cpus = max(b.cpus, b.least(func(n client.PartitionNode) int64 { return n.CPUMillis / 1000 }))
		b.takeAllGPUs()
	}
	b.countTasksByCPUs(perTask)
	b.countSlots(perTask)
	b.step.Resources.CPUMillis = int(min(b.cpus, 1<<20)) * 1000
	b.step.Resources.PIDs = int(min(basePIDs+pidsPerCPU*b.cpus, 1<<20))
	b.env["SLURM_CPUS_ON_NODE"], b.env["SLURM_JOB_CPUS_PER_NODE"] = itoa(b.cpus), b.spread(b.cpus*b.size)
}

// oneOf returns the option that counts among some that exclude each other. A variable yields to an option of another name.
func (b *builder) oneOf(names []string) (chosen Option, given bool) {
	var candidates Options
	for _, name := range names {
		if o, ok := b.Options.Last(name); ok {
			candidates = append(candidates, o)
		}
	}
	if explicit := slices.DeleteFunc(slices.Clone(candidates), Option.isVariable); len(explicit) > 0 {
		candidates = explicit
	}
	if len(candidates) == 0 {
		return Option{}, false
	}
	chosen = candidates[len(candidates)-1]
	if len(candidates) > 1 {
		b.check(chosen, fmt.Errorf("cannot be combined with %s", candidates[0]))
	}
	return chosen, true
}

func (b *builder) chooseMemory() {
	o, given := b.oneOf(memoryOptions)
	var mib int64
	if given {
		var err error
		mib, err = stepd.ParseSize(o.Value)
		b.check(o, err)
	} else {
		o.Name = "mem-per-cpu"
		mib = defaultMiBPerCPU(b.partition, b.nodes)
	}
	switch {
	case mib == 0 && len(b.nodes) == 0 && given:
		b.check(o, errors.New("no node shows how much all of its memory is: give a size"))
	case mib == 0 && len(b.nodes) == 0:
		return // a task's default
	case mib == 0:
		mib = b.least(func(n client.PartitionNode) int64 { return n.MemoryBytes / mebibyte })
		b.env["SLURM_MEM_PER_NODE"] = itoa(mib)
	case o.Name == "mem":
		b.env["SLURM_MEM_PER_NODE"] = itoa(mib)
	case o.Name == "mem-per-cpu":
		b.env["SLURM_MEM_PER_CPU"] = itoa(mib)
		mib *= b.cpus
	case b.step.Devices["gpu"] == 0:
		b.check(o, errors.New("the job has no GPU"))
	default:
		b.env["SLURM_MEM_PER_GPU"] = itoa(mib)
		mib *= b.step.Devices["gpu"]
	}
	mib = min(max(mib, minMemoryMiB), 1<<30)
	b.step.Resources.MemoryBytes = mib * mebibyte
	b.requireMemory([]string{o.Name}, mib)
}

func (b *builder) requireMemory(options []string, mib int64) {
	b.narrow(options, "has "+sizeText(mib)+" of memory", func(n client.PartitionNode) bool { return n.MemoryBytes/mebibyte >= mib })
}

const noDiskBesideWork = "a job that uses /work cannot have a disk, so its /tmp is in memory and counts against --mem"

// chooseDisk needs the mounts. A disk also gives a task /work, which many sites use for shared files.
func (b *builder) chooseDisk() {
	sharesWork := slices.ContainsFunc(b.step.Mounts, func(m client.Mount) bool { return within(m.Target, "/work") })
	o, ok := b.Options.Last("tmp")
	if !ok {
		if !sharesWork {
			b.step.DiskBytes, _ = units.ParseSize(b.partition.Tmp) // 0 if it has none
		} else if b.partition.Tmp != "" {
			b.cautions = append(b.cautions, noDiskBesideWork)
		}
		return
	}
	mib, err := stepd.ParseSize(o.Value)
	b.check(o, err)
	switch {
	case mib == 0:
	case sharesWork:
		b.warnings = append(b.warnings, o.String()+": "+noDiskBesideWork)
	default:
		b.step.DiskBytes = max(mib, minMemoryMiB) * mebibyte
	}
}

func (b *builder) chooseTime() {
	limit, most := time.Duration(cmp.Or(b.partition.Time, b.partition.MaxTime)), time.Duration(b.partition.MaxTime)
	if o, ok := b.Options.Last("time"); ok {
		asked, err := stepd.ParseTime(o.Value)
		b.check(o, err)
		if most != 0 && (asked == 0 || asked > most) {
			b.check(o, fmt.Errorf("partition %s allows at most %s", b.partition.Name, longTime(most)))
		}
		limit = asked
	}
	b.step.Timeouts.Run = client.Duration(limit)
	b.step.Timeouts.Grace = cmp.Or(b.partition.Grace, client.Duration(defaultGrace))
}

// chooseNodes turns features and names of nodes into constraints.
func (b *builder) chooseNodes() {
	b.nodes = nodesOf(b.Cluster, b.partition)
	b.step.Constraints = slices.Clone(b.partition.Constraints)
	if o, ok := b.Options.Last("constraint"); ok {
		b.requireFeatures(o)
	}
	for _, name := range []string{"exclude", "nodelist"} {
		if o, ok := b.Options.Last(name); ok && o.Value != "" {
			b.requireNames(o)
		}
	}
}

// requireFeatures reads a&b, a|b or (a|b)&c. On one node, [a|b] means the same as a|b.
func (b *builder) requireFeatures(o Option) {
	terms := strings.FieldsFunc(o.Value, func(r rune) bool { return r == '&' || r == ',' })
	for _, term := range terms {
		ends := term[:1] + term[len(term)-1:]
		enclosed := ends == "()" || ends == "[]"
		if enclosed {
			term = term[1 : len(term)-1]
		}
		features := strings.Split(term, "|")
		switch {
		case strings.ContainsAny(term, "*[]()") || slices.Contains(features, "") || len(features) > 1 && len(terms) > 1 && !enclosed:
			b.check(o, errors.New("want features in a form such as a&b, a|b or (a|b)&c"))
		case len(features) == 1:
			b.step.Constraints = append(b.step.Constraints, client.Constraint{Key: term, Op: "exists"})
		default:
			b.slurm.AnyLabel = append(b.slurm.AnyLabel, term)
		}
		b.narrow([]string{o.Name}, "has the label "+strings.Join(features, " or "), func(n client.PartitionNode) bool {
			return slices.ContainsFunc(features, func(feature string) bool { return slices.Contains(n.Features, feature) })
		})
	}
}

func (b *builder) requireNames(o Option) {
	names, err := stepd.Hostnames(o.Value)
	b.check(o, err)
	wanted := o.Name == "nodelist"
	named := slices.DeleteFunc(slices.Clone(b.nodes), func(n client.PartitionNode) bool { return !slices.Contains(names, n.Name) })
	if wanted && len(named) > 0 && int64(len(named)) < b.size && !b.Cluster.Elastic {
		b.check(o, fmt.Errorf("the job needs %d nodes, and only %d of these are suitable nodes of partition %s; see sinfo -Nl", b.size, len(named), b.partition.Name))
	}
	namesAll := int64(len(b.nodes)) == b.size && len(named) == len(b.nodes) && !b.Cluster.Elastic
	changesNothing := !wanted && len(named) == 0 || wanted && namesAll
	if changesNothing {
		return
	}
	constraint := client.Constraint{Key: nameLabel, Op: "in", Values: names}
	if !wanted {
		constraint = client.Constraint{Key: nameLabel, Op: "not_in"}
	}
	for _, n := range named {
		if !slices.Contains(n.Features, nameLabel) {
			b.check(o, fmt.Errorf("nodes are chosen by their labels: an admin can give node %s the label %s=%[1]s", n.Name, nameLabel))
		}
		if !wanted {
			constraint.Values = append(constraint.Values, n.Name)
		}
	}
	b.step.Constraints = append(b.step.Constraints, constraint)
	b.narrow([]string{o.Name}, "is left", func(n client.PartitionNode) bool { return slices.Contains(names, n.Name) == wanted })
}
