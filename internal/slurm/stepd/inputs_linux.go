package stepd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"holdfast/internal/shell"
)

func (e environ) lookup(name string) (string, bool) {
	value, isSet := e[name]
	return value, isSet
}

// withInputs puts before a step's words the options that its caller's variables give.
func withInputs(words []string, caller environ) ([]string, error) {
	var options []string
	for _, input := range ReadInputs(stepInputs, caller.lookup) {
		if _, _, err := findOption(input.Option, true); err != nil {
			return nil, fmt.Errorf("%s: %w", input.Variable, err)
		}
		option := "--" + input.Option
		if input.Value != "" {
			option += "=" + input.Value
		}
		options = append(options, option)
	}
	return append(options, words...), nil
}

// orInDirectory returns the program in the working directory if the search path lacks it, as Slurm does.
func orInDirectory(name, search string) string {
	if shell.FindProgram(name, search) != name {
		return name
	}
	return shell.FindProgram(name, ".")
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
