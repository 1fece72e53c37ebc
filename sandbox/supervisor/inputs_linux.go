package supervisor

import (
	"cmp"
	"fmt"
	"os"
)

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
