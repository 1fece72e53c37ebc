package translate

import (
	"cmp"
	"strings"

	"holdfast/internal/slurm/stepd"
)

// These are for stepd.ReadInputs. A star stands for SBATCH or SALLOC.
const (
	allocationInputs = `*_ACCOUNT:account= *_ACCTG_FREQ:acctg-freq= *_BURST_BUFFER:bb= SLURM_CLUSTERS:clusters= *_CLUSTERS:clusters= *_CONSTRAINT:constraint=
		*_CONTAINER:container= *_CORE_SPEC:core-spec= *_CPUS_PER_GPU:cpus-per-gpu= *_DELAY_BOOT:delay-boot= *_EXCLUSIVE:exclusive= *_GPU_BIND:gpu-bind=
		*_GPU_FREQ:gpu-freq= *_GPUS:gpus= *_GPUS_PER_NODE:gpus-per-node= *_GPUS_PER_TASK:gpus-per-task= *_GRES:gres= *_GRES_FLAGS:gres-flags=
		SLURM_HINT:hint= *_HINT:hint= *_JOB_NAME:job-name= *_MEM_BIND:mem-bind= *_MEM_PER_CPU:mem-per-cpu= *_MEM_PER_GPU:mem-per-gpu= *_MEM_PER_NODE:mem=
		*_NETWORK:network= *_NO_KILL:no-kill *_OVERCOMMIT:overcommit *_PARTITION:partition= *_POWER:power= *_PROFILE:profile= *_QOS:qos=
		*_REQ_SWITCH:switches= *_RESERVATION:reservation= *_SIGNAL:signal= *_SPREAD_JOB:spread-job *_THREAD_SPEC:thread-spec=
		*_THREADS_PER_CORE:threads-per-core= *_TIMELIMIT:time= *_USE_MIN_NODES:use-min-nodes *_WAIT_ALL_NODES:wait-all-nodes= *_WCKEY:wckey= `
	sbatchInputs = allocationInputs + `*_ARRAY_INX:array= *_BATCH:batch= *_DISTRIBUTION:distribution= *_ERROR:error= *_EXPORT:export=
		*_GET_USER_ENV:get-user-env= *_IGNORE_PBS:ignore-pbs *_INPUT:input= *_NO_REQUEUE:no-requeue *_OPEN_MODE:open-mode= *_OUTPUT:output= *_REQUEUE:requeue *_WAIT:wait`
	sallocInputs = allocationInputs + "*_IMMEDIATE:immediate= *_KILL_CMD:kill-command="
)

// onlyInVariables are options of srun that its parser refuses, so that only a variable can give them.
var onlyInVariables = strings.Fields("bcast epilog immediate prolog resv-ports task-epilog task-prolog")

// SbatchVariables returns the options that variables give to sbatch. They come between directives and the command line.
func SbatchVariables(lookup func(string) (string, bool)) Options {
	return optionsOf(stepd.ReadInputs(strings.ReplaceAll(sbatchInputs, "*", "SBATCH"), lookup))
}

func sallocVariables(lookup func(string) (string, bool)) Options {
	return optionsOf(stepd.ReadInputs(strings.ReplaceAll(sallocInputs, "*", "SALLOC"), lookup))
}

// SrunVariables returns the options that variables give to an srun outside a job.
func SrunVariables(lookup func(string) (string, bool)) Options {
	return optionsOf(stepd.JobInputs(lookup))
}

func optionsOf(inputs []stepd.Input) (options Options) {
	for _, input := range inputs {
		options = append(options, Option{Name: input.Option, Value: cmp.Or(input.Value, noValue), Where: input.Variable})
	}
	return options
}
