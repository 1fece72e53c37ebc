package stepd

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"holdfast/internal/gang"
)

// maxTasks is Slurm's default MaxTasksPerNode.
const maxTasks = 512

// withoutPMIx makes Open MPI 4 and 5, which need PMIx, fail and print the advice. Each
// task would otherwise run as rank 0 of 1, and succeed.
const (
	withoutPMIx    = "OMPI_MCA_pmix OMPI_MCA_pml"
	adviceOnMpirun = "start-it-with-mpirun-instead-of-srun"
)

// mpiDaemons are what an mpirun starts on the other nodes through srun. They give their ranks MPI's variables themselves.
var mpiDaemons = []string{"orted", "prted", "hydra_pmi_proxy", "hydra_bstrap_proxy"}

// fitTasks checks that the job has CPUs and GPUs for each of several tasks.
func (s *step) fitTasks(env environ) error {
	total, most := number(env["SLURM_CPUS_ON_NODE"]), len(s.shares[0].ranks)
	if !s.ownCPUs {
		s.cpus = max(1, min(s.cpus, total/most))
	}
	switch {
	case most*s.cpus > total && !s.given.has("overcommit"):
		return reject("the job has %d CPU(s)%s, and the step asks for %d tasks with %d each: ask sbatch for them with --ntasks", total, s.onEachNode(), most, s.cpus)
	case s.given.has("pty"):
		return fmt.Errorf("--pty is for one task, and the step has %d: add --ntasks=1", s.tasks)
	}
	return s.bindGPUs(env)
}

// bindGPUs divides the visible GPUs among several tasks of this node.
func (s *step) bindGPUs(env environ) error {
	if s.tasks == 1 {
		return nil
	}
	s.gpus = nil
	for localID := range s.local().ranks {
		gpus, err := s.gpusOf(localID, env)
		if err != nil {
			return err
		}
		s.gpus = append(s.gpus, gpus)
	}
	return nil
}

// gpusOf returns a task's CUDA_VISIBLE_DEVICES, or "" if it sees all of the step's GPUs. The rank counts within its node.
func (s *step) gpusOf(rank int, env environ) (string, error) {
	perTask := cmp.Or(s.given["gpus-per-task"], env["SLURM_GPUS_PER_TASK"])
	binding := cmp.Or(s.given["gpu-bind"], env["SLURM_GPU_BIND"], "per_task:"+perTask[strings.LastIndex(perTask, ":")+1:])
	kind, value, _ := strings.Cut(strings.TrimPrefix(binding, "verbose,"), ":")
	visible := env["CUDA_VISIBLE_DEVICES"]
	all := strings.Split(visible, ",")
	first, count := 0, 1
	switch n := min(number(value), maxTasks); {
	case visible == "", kind == "none", kind == "closest", kind == "per_task" && n == 0:
		return "", nil
	case kind == "per_task" && n > 0:
		first, count = rank*n, n
	case kind == "single" && n > 0:
		first = rank / n % len(all)
	case kind == "map_gpu" && strings.Trim(value, "0123456789,") == "":
		indexes := strings.Split(value, ",")
		first = min(number(indexes[rank%len(indexes)]), len(all))
	default:
		return "", fmt.Errorf("--gpu-bind=%s: want none, closest, per_task:N, single:N or map_gpu:LIST", binding)
	}
	if first+count > len(all) {
		return "", reject("the job has %d GPU(s), which leaves too few for task %d: ask sbatch for more, or share them with --gpu-bind=none", len(all), rank)
	}
	return strings.Join(all[first:first+count], ","), nil
}

// shareAmongTasks divides the pools and heaps that still have the node's default for the whole job.
func (s *step) shareAmongTasks(env, node environ) {
	cpus, tasks := s.cpus, len(s.local().ranks)
	if s.ownCPUs || env.has("SLURM_CPUS_PER_TASK") {
		env["SLURM_CPUS_PER_TASK"] = strconv.Itoa(cpus)
	} else {
		cpus = max(1, number(node["SLURM_CPUS_ON_NODE"])/max(tasks, s.jobTasksOnNode(node)))
	}
	heaps := map[string]string{"JAVA_TOOL_OPTIONS": "-XX:ErgoHeapSizeLimit=", "NODE_OPTIONS": "--max-old-space-size=", "GOMEMLIMIT": ""}
	maps.DeleteFunc(heaps, func(name, _ string) bool { return env[name] != node[name] })
	env.limitThreads(cpus, node)
	for name, option := range heaps {
		before, after, _ := strings.Cut(env[name], option)
		rest := strings.TrimLeft(after, "0123456789")
		if size := number(after[:len(after)-len(rest)]); size > 0 {
			env.setDefault(name, before+option+strconv.Itoa(max(1, size/tasks))+rest)
		}
	}
}

// jobTasksOnNode returns the most tasks for which the job has asked on one node, or 0.
func (s *step) jobTasksOnNode(node environ) int {
	return evenPart(number(node["SLURM_NTASKS"]), len(s.nodeNames), 0)
}

// servesPMI reports whether the tasks get MPI's variables. A single one gets none, since it may be mpirun.
func (s *step) servesPMI() bool {
	return s.tasks > 1 && !slices.Contains(mpiDaemons, path.Base(s.command[0]))
}

// rankEnviron returns the variables of one of this node's tasks.
func (s *step) rankEnviron(localID int, step environ) environ {
	env, ranks := maps.Clone(step), s.local().ranks
	env["SLURM_PROCID"], env["SLURM_LOCALID"] = strconv.Itoa(ranks[localID]), strconv.Itoa(localID)
	var names []string
	for _, rank := range ranks {
		names = append(names, strconv.Itoa(rank))
	}
	env["SLURM_GTIDS"] = strings.Join(names, ",")
	if len(s.nodeNames) > 1 {
		env["SLURM_LAUNCH_NODE_IPADDR"] = gang.AddressText(0)
	} else if s.tasks > 1 {
		env["SLURM_LAUNCH_NODE_IPADDR"] = "127.0.0.1"
	}
	if s.servesPMI() {
		env["PMI_RANK"], env["PMI_SIZE"] = env["SLURM_PROCID"], strconv.Itoa(s.tasks)
		env.set(withoutPMIx, adviceOnMpirun)
	}
	if s.tasks > 1 && s.gpus[localID] != "" {
		if env["SLURM_STEP_GPUS"] == env["CUDA_VISIBLE_DEVICES"] {
			env["SLURM_STEP_GPUS"] = s.gpus[localID]
		}
		env["CUDA_VISIBLE_DEVICES"] = s.gpus[localID]
	}
	return env
}

// keepRankInContainers carries MPI's variables past Apptainer's --cleanenv and --containall. Without them, each task would run as rank 0 of 1.
func (e environ) keepRankInContainers() {
	for name := range strings.FieldsSeq("PMI_FD PMI_RANK PMI_SIZE " + withoutPMIx) {
		e["APPTAINERENV_"+name] = e[name]
	}
}
