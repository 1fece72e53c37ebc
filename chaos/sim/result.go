package sim

import (
	"slices"
	"strings"
	"time"

	"holdfast/internal/lazyregexp"
)

// Result is what a run of the driver found.
type Result struct {
	Seeds     int           `json:"seeds"`
	Simulated time.Duration `json:"simulated_ns"`
	// Problems are "CHECK at TIME: text" as the simulation says them, "crash: text"
	// for a panic, and "end: text" for a run that does not end.
	Problems []string `json:"problems,omitempty"`
	Failed   []uint64 `json:"failed_seeds,omitempty"`
	// Faults are the kinds that a seed drew, if it ran alone.
	Faults []string `json:"faults,omitempty"`
}

// Broken are the names of the checks that found the problems.
func (r Result) Broken() (names []string) {
	for _, p := range r.Problems {
		name, _, _ := strings.Cut(p, ": ")
		name, _, _ = strings.Cut(name, " at ")
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

func (r *Result) add(one Result) {
	r.Seeds += one.Seeds
	r.Simulated += one.Simulated
	r.Problems = append(r.Problems, one.Problems...)
	r.Failed = append(r.Failed, one.Failed...)
}

var (
	problemLine = lazyregexp.New(`(?m)^\s+\S+_test\.go:\d+: ([a-z -]+ at [0-9.a-zµ]+: .*)$`)
	crashLine   = lazyregexp.New(`(?m)^(?:panic|fatal error): .*$`)
	endLine     = lazyregexp.New(`\d+ seeds, (\S+) simulated in`)
	drawnLine   = lazyregexp.New(`(?m)^seed \d+: .*: \[("[^\]]*")\]$`)
)

// read makes the result of one seed from what its process said.
func read(seed uint64, said string) Result {
	r := Result{Seeds: 1}
	for _, m := range problemLine().FindAllStringSubmatch(said, -1) {
		r.Problems = append(r.Problems, m[1])
	}
	switch line := crashLine().FindString(said); {
	case strings.HasPrefix(line, "panic: test timed out"):
		r.Problems = append(r.Problems, "end: the run does not end")
	case line != "":
		r.Problems = append(r.Problems, "crash: "+line)
	}
	if len(r.Problems) > 0 {
		r.Failed = []uint64{seed}
	}
	if m := endLine().FindStringSubmatch(said); m != nil {
		r.Simulated, _ = time.ParseDuration(m[1]) // package time has written it
	}
	if m := drawnLine().FindStringSubmatch(said); m != nil {
		r.Faults = strings.Split(strings.Trim(m[1], `"`), `" "`)
	}
	return r
}
