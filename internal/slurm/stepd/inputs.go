package stepd

import (
	"strconv"
	"strings"
)

// These list srun's input variables as VARIABLE:OPTION. An option ends in "=" if it takes a value. Later ones take precedence.
const (
	stepInputs = `SLURM_LABELIO:label SLURM_UNBUFFEREDIO:unbuffered SLURM_OVERLAP:overlap SLURM_OVERCOMMIT:overcommit SLURM_KILL_BAD_EXIT:kill-on-bad-exit
		SLURM_STDINMODE:input= SLURM_STDOUTMODE:output= SLURM_STDERRMODE:error= SLURM_REMOTE_CWD:chdir= SLURM_WORKING_DIR:chdir= SLURM_TIMELIMIT:time=
		SLURM_JOB_NUM_NODES:nodes= ` + refusedInputs

	// Neither kind of srun has these options.
	refusedInputs = `SLURM_BCAST:bcast= SLURM_BURST_BUFFER:bb= SLURM_EPILOG:epilog= SLURM_IMMEDIATE:immediate= SLURM_NTASKS_PER_GPU:ntasks-per-gpu=
		SLURM_PROLOG:prolog= SLURM_RESV_PORTS:resv-ports= SLURM_TASK_EPILOG:task-epilog= SLURM_TASK_PROLOG:task-prolog= SRUN_CONTAINER:container=`

	// A step reads these where it uses them, if they apply to steps at all.
	jobInputs = `SLURM_NNODES:nodes= SLURM_ACCOUNT:account= SLURM_CONSTRAINT:constraint= SRUN_CPUS_PER_TASK:cpus-per-task= SLURM_CPUS_PER_GPU:cpus-per-gpu=
		SLURM_DEPENDENCY:dependency= SLURM_EXCLUSIVE:exclusive SLURM_EXPORT_ENV:export= SRUN_EXPORT_ENV:export= SLURM_GPUS:gpus= SLURM_GPU_BIND:gpu-bind=
		SLURM_GPUS_PER_NODE:gpus-per-node= SLURM_GPUS_PER_TASK:gpus-per-task= SLURM_GRES:gres= SLURM_JOB_NAME:job-name=
		SLURM_MEM_PER_CPU:mem-per-cpu= SLURM_MEM_PER_GPU:mem-per-gpu= SLURM_MEM_PER_NODE:mem= SLURM_NPROCS:ntasks= SLURM_NTASKS:ntasks=
		SLURM_NTASKS_PER_NODE:ntasks-per-node= SLURM_OPEN_MODE:open-mode= SLURM_PARTITION:partition= SLURM_QOS:qos= SLURM_SIGNAL:signal= SLURM_WCKEY:wckey=
		SLURM_ACCTG_FREQ:acctg-freq= SLURM_CLUSTERS:clusters= SLURM_CORE_SPEC:core-spec= SLURM_CPU_FREQ_REQ:cpu-freq= SLURM_DELAY_BOOT:delay-boot=
		SLURM_DISTRIBUTION:distribution= SLURM_GPU_FREQ:gpu-freq= SLURM_GRES_FLAGS:gres-flags= SLURM_HINT:hint= SLURM_MEM_BIND:mem-bind= SLURM_NETWORK:network=
		SLURM_NO_KILL:no-kill SLURM_NTASKS_PER_CORE:ntasks-per-core= SLURM_NTASKS_PER_SOCKET:ntasks-per-socket= SLURM_POWER:power= SLURM_PROFILE:profile=
		SLURM_REQ_SWITCH:switches= SLURM_RESERVATION:reservation= SLURM_SPREAD_JOB:spread-job SLURM_THREAD_SPEC:thread-spec=
		SLURM_THREADS_PER_CORE:threads-per-core= SLURM_USE_MIN_NODES:use-min-nodes`
)

// inputNames returns the variables that configure srun, apart from those that name its job.
func inputNames() []string {
	names := []string{"SLURM_EXACT", "SLURM_STEP_GRES", "SLURM_WAIT", "SLURM_HOSTFILE"} // only a step reads these
	for entry := range strings.FieldsSeq(stepInputs + " " + jobInputs) {
		name, _, _ := strings.Cut(entry, ":")
		if name != "SLURM_JOB_NAME" && name != "SLURM_NNODES" {
			names = append(names, name)
		}
	}
	return names
}

// Input is an option that a variable gives to one of Slurm's commands.
type Input struct {
	Variable, Option string
	Value            string // empty if the option takes none
}

// JobInputs returns the options that variables give to an srun that starts a job.
func JobInputs(lookup func(string) (string, bool)) []Input {
	return ReadInputs(stepInputs+" "+jobInputs, lookup)
}

// ReadInputs takes a list in the form of stepInputs, and returns the options of the variables that are set.
func ReadInputs(list string, lookup func(string) (string, bool)) (inputs []Input) {
	for entry := range strings.FieldsSeq(list) {
		variable, option, _ := strings.Cut(entry, ":")
		option, takesValue := strings.CutSuffix(option, "=")
		switch value, isSet := lookup(variable); {
		case takesValue && value != "":
			inputs = append(inputs, Input{variable, option, value})
		case !takesValue && isSet && switchesOn(value):
			inputs = append(inputs, Input{variable, option, ""})
		}
	}
	return inputs
}

func switchesOn(value string) bool {
	n, _ := strconv.Atoi(value) // 0 for what is no number
	return value == "" || n != 0 || strings.EqualFold(value, "yes")
}

// IsTrue reads a variable such as SCANCEL_BATCH.
func IsTrue(value string) bool {
	return strings.EqualFold(value, "true") || strings.EqualFold(value, "t")
}

// ErrorCode returns the exit code of sbatch, salloc and srun after an error of their own.
func ErrorCode(lookup func(string) (string, bool)) int {
	value, _ := lookup("SLURM_EXIT_ERROR")
	code, err := strconv.ParseUint(value, 10, 8)
	if err != nil || code == 0 {
		return 1
	}
	return int(code)
}

// Umask returns the one that replaces the caller's in a job or a step.
func Umask(lookup func(string) (string, bool)) (mask int, isSet bool) {
	value, _ := lookup("SLURM_UMASK")
	n, err := strconv.ParseUint(value, 8, 9)
	return int(n), err == nil
}
