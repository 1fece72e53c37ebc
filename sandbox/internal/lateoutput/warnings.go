package lateoutput

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// noteFilters records what the warnings need to know about the spared processes.
func (s *sorter) noteFilters(all map[int]process, settled bool) {
	for _, p := range inOrderOfIDs(all) {
		if !s.filters[p.pid] {
			continue
		}
		// The subshell of "(cat data | sort >tmp; mv tmp out) &" is idle only because it waits for sort.
		if parent, killed := s.killed[p.parent]; killed && p.active {
			parent.awaitsFilter = true
			s.killed[p.parent] = parent
		}
		// Once cat has exited, the solver of "cat problem | solver &" looks like the gzip of "tool > >(gzip) & wait".
		mayBeJob := p.inShellJob && slices.ContainsFunc(p.reads, isAnonymousPipe)
		if settled && mayBeJob && s.ranOn == nil {
			s.ranOn = &p
		}
	}
}

func inOrderOfIDs(processes map[int]process) []process {
	return slices.SortedFunc(maps.Values(processes), func(a, b process) int { return a.pid - b.pid })
}

// warnOfKilled names the killed process whose work is most likely to be missed, or returns "".
func (r Remains) warnOfKilled(killed []process) string {
	writesOutput := func(p process) bool { return r.outputOf(p) != "" }
	awaitsFilter := func(p process) bool { return p.awaitsFilter }
	isBusy := func(p process) bool { return p.active }
	mayWrite := func(p process) bool { return (p.handlesStop || len(p.writes) > 0) && p.name != "sleep" }
	signs := []func(process) bool{writesOutput, awaitsFilter}
	if r.OnlyFilters { // otherwise they have been awaited until they were idle, as a server is
		signs = append(signs, isBusy, mayWrite)
	}
	for _, matters := range signs {
		i := slices.IndexFunc(killed, matters)
		if i < 0 {
			continue
		}
		warning := fmt.Sprintf("the background process %q was killed after the command exited", killed[i].name)
		if output := r.outputOf(killed[i]); output != "" {
			warning += fmt.Sprintf(", so the output %.200q may be incomplete", output)
		}
		warning += ": if its work matters, let the command wait for it"
		if r.OnlyFilters {
			warning += ", or use --await-background"
		}
		return warning
	}
	return ""
}

// warnOfRanOn names a process that got time without the task asking for that, or returns "".
func (r Remains) warnOfRanOn(p *process) string {
	if p == nil || len(r.Outputs) == 0 || !r.OnlyFilters {
		return ""
	}
	changed := "an output"
	if output := r.outputOf(*p); output != "" {
		changed = fmt.Sprintf("the output %.200q", output)
	}
	return fmt.Sprintf("the background process %q ran on after the command exited, and may have changed %s: "+
		"let the command kill it and wait for it, or use --await-background if that is intended", p.name, changed)
}

// outputOf returns an output that a process has open for writing, or "".
func (r Remains) outputOf(p process) string {
	if i := slices.IndexFunc(p.files, r.isOutput); i >= 0 {
		return p.files[i]
	}
	return ""
}

// isOutput reports whether an output names the file, or a directory above it.
func (r Remains) isOutput(file string) bool {
	for ; strings.HasPrefix(file, "/") && file != "/"; file = path.Dir(file) {
		for _, output := range r.Outputs {
			if matches(output, file) {
				return true
			}
		}
	}
	return false
}

// matches errs towards a warning: of a pattern with **, it compares only the start and the last name.
func matches(pattern, file string) bool {
	if start, _, deep := strings.Cut(pattern, "**"); deep {
		start = start[:strings.IndexAny(start+"*", "*?[")]
		return strings.HasPrefix(file, start) && matches(strings.ReplaceAll(path.Base(pattern), "**", "*"), path.Base(file))
	}
	matched, _ := path.Match(pattern, file) // an invalid pattern is a plain name
	return matched || pattern == file
}
