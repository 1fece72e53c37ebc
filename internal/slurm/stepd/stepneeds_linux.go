package stepd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
)

// This file has what a step uses and holds, by the rules of Slurm 22.05.

// rejection is an error that Slurm gives too, as for a step that asks for more than its job has. It does not fail the job.
type rejection struct{ error }

func reject(format string, args ...any) error { return rejection{fmt.Errorf(format, args...)} }

// resources returns what the job has on each node. It takes the node's variables.
func (s *Settings) resources(job environ) resources {
	total := resources{cpus: number(job["SLURM_CPUS_ON_NODE"]), gpus: int(s.Devices["gpu"])}
	total.mib = number(job["SLURM_MEM_PER_NODE"]) + total.cpus*number(job["SLURM_MEM_PER_CPU"]) + total.gpus*number(job["SLURM_MEM_PER_GPU"])
	return total
}

// parseStep takes the variables of srun's caller, and the node's.
func (s *Settings) parseStep(words []string, caller, job environ) (*step, error) {
	env := maps.Clone(caller) // those of a step describe only its own part
	env["SLURM_CPUS_ON_NODE"], env["CUDA_VISIBLE_DEVICES"] = job["SLURM_CPUS_ON_NODE"], job["SLURM_JOB_GPUS"]
	words, err := withInputs(words, caller)
	if err != nil {
		return nil, err
	}
	given, command, err := readOptions(words)
	if err != nil {
		return nil, err
	}
	step, err := newStep(given, command, env, job.nodeNames(), s.Devices)
	if err != nil {
		return nil, err
	}
	for nodeID, share := range step.shares {
		if err := step.measure(nodeID, env, s.resources(job), s.askedGPUs(job, len(share.ranks))); err != nil {
			return nil, err
		}
	}
	return step, nil
}

// askedGPUs applies the job's own request to a step of some tasks. It takes the node's variables.
func (s *Settings) askedGPUs(job environ, tasks int) int {
	if perTask := deviceCounts(gpuList(job["SLURM_GPUS_PER_TASK"]))["gpu"]; perTask > 0 {
		return tasks * int(perTask)
	}
	return int(s.Devices["gpu"]) - s.UnaskedGPUs
}

// measure sets what the step uses and holds on one of its nodes, given what the job has there. It gets defaultGPUs if it names none.
func (s *step) measure(nodeID int, env environ, job resources, defaultGPUs int) error {
	if s.given.has("exclusive") && s.given.has("overlap") {
		return reject("--exclusive and --overlap are mutually exclusive")
	}
	share := s.shares[nodeID]
	tasks, uses := len(share.ranks), job
	if s.ownCPUs {
		uses.cpus = min(tasks*s.cpus, job.cpus)
	} else if s.given.has("exact") || s.given.has("exclusive") || env.has("SLURM_EXACT") || env.has("SLURM_EXCLUSIVE") {
		uses.cpus = min(tasks, job.cpus) // since 22.05, sbatch's --cpus-per-task does not count
	}
	allGPUs := s.gpuOption("gpus", env["SLURM_GPUS"])
	if s.given.has("gpus") && 0 < allGPUs && allGPUs < len(s.shares) {
		return reject("--gpus=%d is a total, which leaves one of the step's %d nodes without any", allGPUs, len(s.shares))
	}
	if !s.given.has("gpus") && len(s.nodeNames) > 1 { // the job's total is also for nodes that the step lacks
		allGPUs = min(allGPUs, job.gpus*len(s.shares))
	}
	ofAllGPUs := evenPart(allGPUs, len(s.shares), nodeID)
	uses.gpus = s.countGPUs(env, tasks, ofAllGPUs, defaultGPUs)
	if uses.gpus > job.gpus {
		return reject("the step asks for %d GPU(s), and the job has %d%s: ask sbatch for them too, with --gres", uses.gpus, job.gpus, s.onEachNode())
	}
	mib, err := s.countMemory(env, uses)
	switch {
	case err != nil:
		return err
	case job.mib == 0: // it was submitted while no node could tell a default
		mib = 0
	case mib > job.mib:
		return reject("the step asks for %d MiB, and the job has %d%s: Memory required by task is not available", mib, job.mib, s.onEachNode())
	}
	uses.mib = cmp.Or(mib, job.mib)
	share.uses = uses
	if !s.given.has("overlap") {
		share.holds = resources{uses.cpus, mib, uses.gpus}
		if uses.gpus > 0 { // a --gpus that another option overrides still counts for the wait
			share.awaitsGPUs = min(max(uses.gpus, ofAllGPUs), job.gpus)
		}
	}
	return nil
}

// countGPUs follows the first request that names any, even if that is in a variable and a later one is an option.
// It takes one node's tasks, and its part of --gpus.
func (s *step) countGPUs(env environ, tasks, ofAll, fallback int) int {
	count := func(option, variable string) int { return s.gpuOption(option, env[variable]) }
	gres := cmp.Or(s.given["gres"], env["SLURM_STEP_GRES"], env["SLURM_GRES"])
	if strings.EqualFold(gres, "none") {
		return 0
	}
	ofGres, named := deviceCounts(gres)["gpu"]
	gpus := cmp.Or(int(min(ofGres, 1<<20)), count("gpus-per-node", "SLURM_GPUS_PER_NODE"), tasks*count("gpus-per-task", "SLURM_GPUS_PER_TASK"), ofAll)
	if gpus == 0 && !named && !s.given.has("gpus") {
		return fallback
	}
	return gpus
}

// gpuOption returns the number in an option such as --gpus.
func (s *step) gpuOption(name, fallback string) int {
	return int(min(deviceCounts(gpuList(cmp.Or(s.given[name], fallback)))["gpu"], 1<<20))
}

// countMemory returns 0 for a step that may use all of the job's memory, and holds none.
func (s *step) countMemory(env environ, uses resources) (int, error) {
	kinds := []struct {
		option, variable string
		times            int
	}{{"mem", "SLURM_MEM_PER_NODE", 1}, {"mem-per-cpu", "SLURM_MEM_PER_CPU", uses.cpus}, {"mem-per-gpu", "SLURM_MEM_PER_GPU", uses.gpus}}
	inherited, asked, options := 0, 0, 0
	for _, kind := range kinds {
		if text, given := s.given[kind.option]; given {
			mib, err := ParseSize(text)
			if err != nil {
				return 0, reject("--%s: %w", kind.option, err)
			}
			asked = int(mib) * kind.times
			options++
		} else if mib, err := ParseSize(env[kind.variable]); err == nil {
			inherited = cmp.Or(inherited, int(mib)*kind.times)
		}
	}
	switch options {
	case 0:
		return inherited, nil
	case 1:
		return asked, nil
	}
	return 0, reject("--mem, --mem-per-cpu and --mem-per-gpu are mutually exclusive")
}

// gpuList turns the value of an option such as --gpus into one of --gres.
func gpuList(value string) string {
	if value == "" {
		return ""
	}
	return strings.ReplaceAll(","+value, ",", ",gpu:")
}

// deviceCounts adds up a list of NAME[:MODEL][:COUNT].
func deviceCounts(list string) map[string]int64 {
	counts := map[string]int64{}
	for entry := range strings.SplitSeq(strings.ToLower(list), ",") {
		parts := strings.Split(strings.TrimPrefix(strings.TrimPrefix(entry, "gres:"), "gres/"), ":")
		count, err := strconv.ParseInt(parts[len(parts)-1], 10, 32)
		if errors.Is(err, strconv.ErrSyntax) {
			count = 1
		}
		if name := parts[0]; entry != "" && name != "none" {
			counts[name] += max(count, 0)
		}
	}
	return counts
}

// variables returns those that tell a running step what it has on a node. job has that node's.
func (s *share) variables(job environ) []string {
	variables := []string{"SLURM_CPUS_ON_NODE=" + strconv.Itoa(s.uses.cpus)}
	if !job.has("SLURM_JOB_GPUS") {
		return variables
	}
	names := strings.Split(cmp.Or(job["CUDA_VISIBLE_DEVICES"], job["SLURM_JOB_GPUS"]), ",")
	var positions, visible []string
	for _, gpu := range s.GPUs {
		name := strconv.Itoa(gpu)
		positions = append(positions, name)
		if gpu < len(names) {
			name = names[gpu]
		}
		visible = append(visible, name)
	}
	return append(variables, "CUDA_VISIBLE_DEVICES="+strings.Join(visible, ","), "SLURM_STEP_GPUS="+strings.Join(positions, ","), "SLURM_GPUS_ON_NODE="+strconv.Itoa(len(s.GPUs)))
}
