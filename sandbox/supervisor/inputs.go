package supervisor

import (
	"strconv"
	"strings"
)

// These list srun's input variables as VARIABLE:OPTION. An option ends in "=" if it takes a value. Later ones take precedence.
const (
	stepInputs = `SLURM_LABELIO:label SLURM_UNBUFFEREDIO:unbuffered SLURM_OVERLAP:overlap SLURM_OVERCOMMIT:overcommit SLURM_KILL_BAD_EXIT:kill-on-bad-exit
		SLURM_STDINMODE:input= SLURM_STDOUTMODE:output= SLURM_STDERRMODE:error= SLURM_REMOTE_CWD:chdir= SLURM_WORKING_DIR:chdir= SLURM_TIMELIMIT:time=`

	// A step reads these where it uses them, if they apply to steps at all.
	jobInputs = `SLURM_ACCOUNT:account= SLURM_CONSTRAINT:constraint= SRUN_CPUS_PER_TASK:cpus-per-task= SLURM_CPUS_PER_GPU:cpus-per-gpu=
		SLURM_DEPENDENCY:dependency= SLURM_EXCLUSIVE:exclusive SLURM_EXPORT_ENV:export= SRUN_EXPORT_ENV:export= SLURM_GPUS:gpus= SLURM_GPU_BIND:gpu-bind=
		SLURM_GPUS_PER_NODE:gpus-per-node= SLURM_GPUS_PER_TASK:gpus-per-task= SLURM_GRES:gres= SLURM_JOB_NAME:job-name= SLURM_JOB_NUM_NODES:nodes=
		SLURM_MEM_PER_CPU:mem-per-cpu= SLURM_MEM_PER_GPU:mem-per-gpu= SLURM_MEM_PER_NODE:mem= SLURM_NPROCS:ntasks= SLURM_NTASKS:ntasks=
		SLURM_NTASKS_PER_NODE:ntasks-per-node= SLURM_OPEN_MODE:open-mode= SLURM_PARTITION:partition= SLURM_QOS:qos= SLURM_SIGNAL:signal= SLURM_WCKEY:wckey=`
)

// inputNames returns the variables that configure srun, apart from those that name its job.
func inputNames() []string {
	names := []string{"SLURM_EXACT", "SLURM_WAIT"} // only a step reads these
	for entry := range strings.FieldsSeq(stepInputs + " " + jobInputs) {
		name, _, _ := strings.Cut(entry, ":")
		if !strings.HasPrefix(name, "SLURM_JOB_") {
			names = append(names, name)
		}
	}
	return names
}

// Input is an option that a variable gives to Slurm's srun.
type Input struct {
	Variable, Option string
	Value            string // empty if the option takes none
}

// JobInputs returns the options that variables give to an srun that starts a job.
func JobInputs(lookup func(string) (string, bool)) []Input {
	return readInputs(stepInputs+" "+jobInputs, lookup)
}

func readInputs(list string, lookup func(string) (string, bool)) (inputs []Input) {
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
