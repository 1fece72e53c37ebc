package lateoutput

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

// noteFilters records the first filter that may be none. Once cat has exited, the solver
// of "cat problem | solver &" looks like the gzip of "tool > >(gzip) & wait".
func (s *sorter) noteFilters(all map[int]process) {
	for _, p := range inOrderOfIDs(all) {
		mayBeJob := p.inShellJob && slices.ContainsFunc(p.reads, isAnonymousPipe)
		if s.filters[p.pid] && mayBeJob && s.firstThatRanOn() == nil {
			s.ranOn = append(s.ranOn, p)
		}
	}
}

// firstThatRanOn skips a server that has only fallen idle, and was then killed. It may return nil.
func (s *sorter) firstThatRanOn() *process {
	for _, p := range s.ranOn {
		if !s.servers.has(p.pid) || !s.wasKilled(p.pid) {
			return &p
		}
	}
	return nil
}

// livingFilter returns the first of them, or nil.
func (s *sorter) livingFilter(pids []int) *process {
	for _, p := range inOrderOfIDs(s.read(pids)) {
		if s.filters[p.pid] {
			return &p
		}
	}
	return nil
}

func describeKilledFilter(p *process, limit time.Duration) string {
	return fmt.Sprintf("the filter %q had not finished %.0f seconds after the command exited, and was killed: "+
		"let the command wait for it, or kill it", p.name, limit.Seconds())
}

func inOrderOfIDs(processes map[int]process) []process {
	return slices.SortedFunc(maps.Values(processes), func(a, b process) int { return a.pid - b.pid })
}

// judgeKilled names the killed process whose work is missing. computing is from findComputing.
func (r Remains) judgeKilled(killed []process, computing *process) Outcome {
	killed = withoutServerLogs(killed)
	// The last sleep of a loop that was killed has only inherited its files.
	writer := slices.IndexFunc(killed, func(p process) bool { return r.outputOf(p) != "" && p.name != "sleep" })
	download := slices.IndexFunc(killed, func(p process) bool { return p.awaited != "" })
	busy := slices.IndexFunc(killed, func(p process) bool { return p.active })
	unwatched := !r.FailIfBusy && r.OnlyFilters // otherwise they were watched or awaited until they were idle
	if unwatched && busy >= 0 {
		computing = &killed[busy]
	}
	const format = "the background process %q was killed after the command exited, while it %s: let the command wait for it"
	var message string
	switch {
	case writer >= 0:
		message = fmt.Sprintf(format, killed[writer].name, fmt.Sprintf("had the output %.200q open", r.outputOf(killed[writer])))
	case download >= 0:
		message = fmt.Sprintf(format, killed[download].name, fmt.Sprintf("waited on a TCP connection for the output %.200q", killed[download].awaited))
	case computing != nil:
		message = fmt.Sprintf(format, computing.name, "was computing")
	default:
		return Outcome{}
	}
	if r.FailIfBusy {
		return Outcome{Message: message + " (after a kill, if it would not end by itself), or add --kill-background (kill_background) if its work does not matter", Failed: true}
	}
	return Outcome{Message: message + " if its work matters"}
}

const (
	killedNote = "these background processes were killed when the command exited: "
	// maxNamesBytes leaves most of a result's message to its other notes.
	maxNamesBytes = 160
)

// nameKilled adds the names of the killed processes, unless the task has no outputs or says that they do not matter.
func (r Remains) nameKilled(outcome Outcome, killed []process) Outcome {
	var names []string
	counts := map[string]int{}
	for _, p := range killed {
		if p.zombie {
			continue
		}
		if counts[p.name] == 0 {
			names = append(names, p.name)
		}
		counts[p.name]++
	}
	if !r.FailIfBusy || len(names) == 0 {
		return outcome
	}
	list, unnamed := "", 0
	for _, name := range names {
		switch {
		case len(list) >= maxNamesBytes:
			unnamed += counts[name]
		case counts[name] > 1:
			list += fmt.Sprintf(", %q (%d)", name, counts[name])
		default:
			list += fmt.Sprintf(", %q", name)
		}
	}
	if unnamed > 0 {
		list += fmt.Sprintf(" and %d more", unnamed)
	}
	outcome.Message = strings.TrimPrefix(outcome.Message+"; ", "; ") + killedNote + strings.TrimPrefix(list, ", ")
	return outcome
}

// OnlyNamesKilled reports whether a message is the list of killed processes, without another note.
func OnlyNamesKilled(message string) bool {
	return strings.HasPrefix(message, killedNote) && !strings.Contains(message, "; ")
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
	if strings.HasSuffix(file, " (deleted)") {
		return false
	}
	for ; strings.HasPrefix(file, "/") && file != "/"; file = path.Dir(file) {
		for _, output := range r.Outputs {
			if matches(output, file) {
				return true
			}
		}
	}
	return false
}

// matches errs towards a match: of a pattern with **, it compares only the start and the last name.
func matches(pattern, file string) bool {
	if start, _, deep := strings.Cut(pattern, "**"); deep {
		start = start[:strings.IndexAny(start+"*", "*?[")]
		return strings.HasPrefix(file, start) && matches(strings.ReplaceAll(path.Base(pattern), "**", "*"), path.Base(file))
	}
	matched, _ := path.Match(pattern, file) // an invalid pattern is a plain name
	return matched || pattern == file
}
