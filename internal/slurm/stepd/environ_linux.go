package stepd

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/gang"

	"golang.org/x/sys/unix"
)

// driverDir starts the part of a search path that the node has added for a GPU.
const driverDir = "/dev/.driver"

// environ holds variables by name.
type environ map[string]string

func parseEnviron(entries []string) environ {
	env := environ{}
	for _, entry := range entries {
		if name, value, ok := strings.Cut(entry, "="); ok {
			env[name] = value
		}
	}
	return env
}

func (e environ) list() (entries []string) {
	for _, name := range slices.Sorted(maps.Keys(e)) {
		entries = append(entries, name+"="+e[name])
	}
	return entries
}

func (e environ) has(name string) bool {
	_, ok := e[name]
	return ok
}

// set gives one value to the variables whose names are separated by spaces.
func (e environ) set(names, value string) {
	for name := range strings.FieldsSeq(names) {
		e[name] = value
	}
}

func (e environ) membership() gang.Member { return gang.MemberOf(e.lookup) }

// number returns 0 for what is none.
func number(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}

// jobEnviron returns the node's variables, with those of Slurm that are known only once the job runs.
func jobEnviron() environ {
	e := parseEnviron(os.Environ())
	id := strings.TrimPrefix(e["HOLDFAST_JOB_ID"], "j")
	if index := e["HOLDFAST_ARRAY_INDEX"]; index != "" {
		e["SLURM_ARRAY_JOB_ID"], e["SLURM_ARRAY_TASK_ID"] = id, index
		id = strconv.Itoa(ElementBase + number(strings.TrimPrefix(e["HOLDFAST_TASK_ID"], "t")))
	}
	e.set("SLURM_JOB_ID SLURM_JOBID", id)
	if deadline := e["HOLDFAST_DEADLINE"]; deadline != "" {
		e["SLURM_JOB_END_TIME"] = deadline
	}
	var gpus []string // the sandbox has only the job's, so they count from 0
	for i := range number(e["SLURM_GPUS_ON_NODE"]) {
		gpus = append(gpus, strconv.Itoa(i))
	}
	if len(gpus) > 0 {
		e["SLURM_JOB_GPUS"] = strings.Join(gpus, ",")
		e["CUDA_VISIBLE_DEVICES"] = cmp.Or(e["CUDA_VISIBLE_DEVICES"], e["SLURM_JOB_GPUS"])
	}
	// The sandbox's own name is the one that resolves, and that MPI takes for local.
	host, _ := os.Hostname()
	e.set("HOSTNAME SLURMD_NODENAME", host)
	self := e.membership()
	if self.Size == 1 {
		e["SLURM_JOB_NODELIST"], e["HYDRA_BOOTSTRAP"] = host, "fork"
	} else {
		e["SLURM_JOB_NODELIST"], e[gang.RshVariable] = strings.Join(self.HostNames(), ","), rshLink
	}
	e["SLURM_NODELIST"], e["SLURM_NODEID"] = e["SLURM_JOB_NODELIST"], strconv.Itoa(self.Rank)
	e.set("SLURM_NNODES SLURM_JOB_NUM_NODES", strconv.Itoa(self.Size))
	e.set("SLURM_PROCID SLURM_LOCALID SLURM_GTIDS", "0")
	e["TMPDIR"] = "/tmp"
	e["PWD"], _ = os.Getwd()
	return e
}

// nodeNames returns those of the job's nodes, by rank. It takes the node's variables.
func (e environ) nodeNames() []string { return strings.Split(e["SLURM_JOB_NODELIST"], ",") }

// withSubmitters returns the environment of the script.
func (e environ) withSubmitters(entries []string) environ {
	merged := maps.Clone(e)
	for name, value := range parseEnviron(entries) {
		if e.has(name) && nodeDecides(name) || name == "TMPDIR" && (value == "" || unix.Access(value+"/", unix.W_OK) != nil) {
			continue
		}
		if at := strings.Index(e[name], driverDir); at >= 0 && (name == "PATH" || name == "LD_LIBRARY_PATH") {
			value += ":" + e[name][at:]
		}
		merged[name] = value
	}
	merged["PATH"] = Dir + "/bin:" + withStubs(merged["PATH"])
	return merged
}

// move gives the variables that still have one node's values those of another, such as the placeholders of its secrets.
func (e environ) move(from, to environ) {
	for name, value := range to {
		if from.has(name) && e.has(name) && e[name] == from[name] {
			e[name] = value
		}
	}
}

// readNodeEnviron returns the variables with which the node has started the supervisor.
func readNodeEnviron() (environ, error) {
	supervisor, _, pidsErr := readPIDs()
	variables, err := procList(supervisor, "environ")
	return parseEnviron(variables), cmp.Or(pidsErr, err)
}

func nodeDecides(name string) bool {
	if name == gang.RankVariable || name == gang.SizeVariable {
		return true
	}
	name = strings.ToUpper(name)
	return strings.HasSuffix(name, "_PROXY") || strings.HasSuffix(name, "_CA_BUNDLE") || name == "SSL_CERT_FILE" || strings.HasPrefix(name, "SLURM_")
}

// export applies a step's --export. Without ALL, it leaves the named variables, Slurm's, and the node's, such as the proxy's.
func (e environ) export(list string, node environ) {
	items := SplitExport(list)
	if !exportsAll(items) {
		kept := func(name string) bool { return strings.HasPrefix(name, "SLURM") || slices.Contains(items, name) }
		maps.DeleteFunc(e, func(name, _ string) bool { return !kept(name) && name != "CUDA_VISIBLE_DEVICES" })
		for name, value := range node {
			if !kept(name) && !slices.Contains([]string{"HOME", "USER", "LOGNAME", "LANG", "PATH"}, name) {
				e[name] = value
			}
		}
		e["TMPDIR"] = cmp.Or(e["TMPDIR"], "/tmp")
	}
	maps.Copy(e, parseEnviron(items))
}

func exportsAll(items []string) bool {
	return slices.ContainsFunc(items, func(item string) bool { return strings.EqualFold(item, "ALL") })
}

// exports reports whether a step's --export passes on its caller's value of a variable.
func exports(list, name string) bool {
	items := SplitExport(list)
	return exportsAll(items) || slices.Contains(items, name)
}

// limitThreads sizes for a step those pools that still have the node's default for the whole job.
func (e environ) limitThreads(cpus int, node environ) {
	for _, name := range []string{"OMP_NUM_THREADS", "GOMAXPROCS", "PYTHON_CPU_COUNT"} {
		if e.has(name) && node.has(name) && e[name] == node[name] {
			e.setDefault(name, strconv.Itoa(cpus))
		}
	}
	const java, count = "JAVA_TOOL_OPTIONS", "-XX:ActiveProcessorCount="
	if e.has(java) && node.has(java) && e[java] == node[java] {
		e.setDefault(java, strings.Replace(e[java], count+node["SLURM_CPUS_ON_NODE"], count+strconv.Itoa(cpus), 1))
	}
}
