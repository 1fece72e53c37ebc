package supervisor

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
)

// maxWarnings bounds what a loop of steps adds to the job's log, and to the supervisor's memory.
const maxWarnings = 16

// warn puts a step's warning in the job's log, once. The step's own errors may be a program's input.
func (s *supervisor) warn(text string) {
	if len(s.warnings) < maxWarnings && !slices.Contains(s.warnings, text) {
		s.warnings = append(s.warnings, text)
		fmt.Fprintln(s.log, "srun: warning:", text)
	}
}

func (e environ) lookup(name string) (string, bool) {
	value, isSet := e[name]
	return value, isSet
}

// withInputs puts before a step's words the options that its caller's variables give in a strict partition.
func withInputs(words []string, caller environ, strict bool) []string {
	if !strict {
		return words
	}
	var options []string
	for _, input := range readInputs(stepInputs, caller.lookup) {
		option := "--" + input.Option
		if input.Value != "" {
			option += "=" + input.Value
		}
		options = append(options, option)
	}
	return append(options, words...)
}

// differences says what a step does otherwise than in a strict partition.
func (s *step) differences(caller environ) (warnings []string) {
	for _, input := range readInputs(stepInputs, caller.lookup) {
		if !s.given.has(input.Option) {
			warnings = append(warnings, fmt.Sprintf("%s has no effect: pass --%s, or choose a strict partition", input.Variable, input.Option))
		}
	}
	name := s.command[0]
	here, inPath := findProgram(name, cmp.Or(s.given["chdir"], ".")), findProgram(name, caller["PATH"])
	first, err := os.Stat(here)
	second, secondErr := os.Stat(inPath)
	if here != name && inPath != name && err == nil && secondErr == nil && !os.SameFile(first, second) {
		warnings = append(warnings, fmt.Sprintf("the step runs %s, where Slurm would run %s: give the program's path, or choose a strict partition", here, inPath))
	}
	return warnings
}

// orInDirectory returns the program in the working directory if the search path lacks it, as Slurm does.
func orInDirectory(name, search string) string {
	if findProgram(name, search) != name {
		return name
	}
	return findProgram(name, ".")
}

// passesCancelFilters reports whether the SCANCEL_ variables select the running job that has these variables.
func (e environ) passesCancelFilters(caller environ) bool {
	for filter, values := range map[string][]string{
		"ACCOUNT": {e["SLURM_JOB_ACCOUNT"]}, "NAME": {e["SLURM_JOB_NAME"]}, "PARTITION": {e["SLURM_JOB_PARTITION"]}, "WCKEY": {e["SLURM_WCKEY"]},
		"QOS": {cmp.Or(e["SLURM_JOB_QOS"], "normal")}, "STATE": {"R", "RUNNING"}, "USER": {e["SLURM_JOB_USER"], e["SLURM_JOB_UID"]},
	} {
		wanted := caller["SCANCEL_"+filter]
		if filter == "STATE" {
			wanted = strings.ToUpper(wanted)
		}
		listed := func(value string) bool { return value == wanted || slices.Contains(strings.Split(wanted, ","), value) }
		if wanted != "" && !slices.ContainsFunc(values, listed) {
			return false
		}
	}
	return true
}
