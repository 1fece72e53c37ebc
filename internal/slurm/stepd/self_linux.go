package stepd

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"
)

const (
	// defaultsFile has Self.Variables.
	defaultsFile = Dir + "/defaults"
	// defaultPrefix starts the name of a variable that repeats a value which srun has chosen.
	defaultPrefix = "HOLDFAST_DEFAULT_"
)

// launchVariables start the names of those that describe a script's or a step's processes.
var launchVariables = strings.Fields("SLURM_STEP SLURM_NTASKS SLURM_NPROCS SLURM_CPUS_PER_TASK SLURM_TASK_PID SLURM_LAUNCH_ PMI_FD PMI_RANK PMI_SIZE APPTAINERENV_PMI_")

// ReadSelf returns nil unless this process is a job's Program.
func ReadSelf() (*Self, error) {
	if !inJob() {
		return nil, nil
	}
	settings, settingsErr := readSettings()
	record, recordErr := ReadRecord()
	defaults, err := readDefaults()
	if err := cmp.Or(err, settingsErr, recordErr); err != nil {
		return nil, err
	}
	return &Self{settings, record.StartedAt, record, defaults, parseEnviron(os.Environ()).without(defaults).list(), defaults.logPath(defaults["PWD"])}, nil
}

func readDefaults() (environ, error) {
	text, err := os.ReadFile(defaultsFile)
	return parseEnviron(strings.Split(string(text), "\x00")), err
}

// FailJob makes the job fail even if its script goes on and succeeds. A mistake
// of somebody who looks into the job from outside leaves none of its work undone.
func FailJob(message string) {
	if hasJoined() {
		return
	}
	_ = tell("refused", message) // without a supervisor, the job is ending anyway
}

// writeDefaults records the node's variables that the submitter's have not replaced.
func (e environ) writeDefaults(submitters []string) error {
	defaults, own := maps.Clone(e), parseEnviron(submitters)
	maps.DeleteFunc(defaults, func(name, _ string) bool { return own.has(name) && !nodeDecides(name) })
	return os.WriteFile(defaultsFile, []byte(strings.Join(defaults.list(), "\x00")), 0o600)
}

// setDefault sets a variable that a job submitted from the step must not inherit.
func (e environ) setDefault(name, value string) { e[name], e[defaultPrefix+name] = value, value }

// without returns the variables that the job's user has set. The others describe this job's
// size, proxy or end, and would be wrong in another.
func (e environ) without(defaults environ) environ {
	kept := environ{}
	for name, value := range e {
		preset := cmp.Or(e[defaultPrefix+name], defaults[name])
		describesLaunch := slices.ContainsFunc(launchVariables, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		describesJob := strings.HasPrefix(name, "SLURM") && defaults.has(name)
		switch {
		case describesLaunch, describesJob, value == adviceOnMpirun:
		case value == preset && defaults.has(name):
		case name == "PATH" || name == "LD_LIBRARY_PATH":
			added := func(dir string) bool {
				return dir == Dir+"/bin" || strings.HasPrefix(dir, missingDir) || strings.HasPrefix(dir, driverDir)
			}
			kept[name] = strings.Join(slices.DeleteFunc(strings.Split(value, ":"), added), ":")
		case preset != "" && strings.HasSuffix(name, "_OPTIONS"): // the script has added to them
			kept[name] = strings.TrimSpace(strings.Replace(value, preset, "", 1))
		default:
			kept[name] = value
		}
	}
	return kept
}
