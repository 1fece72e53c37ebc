package selftest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/chaos/sim"
)

// Options say how to run.
type Options struct {
	Module string        // the folder with go.mod
	Only   []string      // names of mutants; empty = all
	Seeds  int           // for each mutant: 10
	Span   time.Duration // simulated time of faults in one run: 60 s
	Out    io.Writer     // progress and the table
}

// Finding is what became of one mutant.
type Finding struct {
	Mutant Mutant
	Found  int            // seeds in which a check noticed it
	Seeds  int            // that were run
	Checks map[string]int // in how many seeds each check noticed it
	First  string         // what was said first
}

// ErrNotFound says that a mutant passed every check.
var ErrNotFound = errors.New("a mutant was not noticed: a check is missing, or its seeds do not reach it")

// Run builds every mutant, runs it, and writes the table. It returns
// ErrNotFound if one was not noticed in any seed.
func Run(ctx context.Context, o Options) ([]Finding, error) {
	if o.Seeds == 0 {
		o.Seeds = 10
	}
	mutants, err := named(o.Only)
	if err != nil {
		return nil, err
	}
	if err := sound(ctx, o, mutants); err != nil {
		return nil, err
	}
	var findings []Finding
	for _, m := range mutants {
		f, err := try(ctx, o, m)
		if err != nil {
			return findings, err
		}
		findings = append(findings, f)
		_, _ = fmt.Fprintf(o.Out, "%-28s found in %d of %d seeds: %s\n", m.Name, f.Found, f.Seeds, f.by())
	}
	var missed []string
	for _, f := range findings {
		if f.Found == 0 {
			missed = append(missed, f.Mutant.Name)
		}
	}
	if len(missed) > 0 {
		return findings, fmt.Errorf("%w: %s", ErrNotFound, strings.Join(missed, ", "))
	}
	return findings, nil
}

// named are the mutants of these names; all of them for none.
func named(names []string) ([]Mutant, error) {
	var known []string
	var mutants []Mutant
	for _, m := range Mutants() {
		known = append(known, m.Name)
		if len(names) == 0 || slices.Contains(names, m.Name) {
			mutants = append(mutants, m)
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("no mutant is called %q; there are: %s", name, strings.Join(known, ", "))
		}
	}
	return mutants, nil
}

// ErrUnsound says that the product as it is does not pass its own checks, so
// that what they say of mutants means nothing.
var ErrUnsound = errors.New("a check fails without any mutant")

// sound runs the product as it is with the seeds and scenarios that the mutants will get.
func sound(ctx context.Context, o Options, mutants []Mutant) error {
	tried := map[string]bool{}
	for _, m := range mutants {
		if tried[m.Scenario] {
			continue
		}
		tried[m.Scenario] = true
		f, err := try(ctx, o, Mutant{Name: "none", Scenario: m.Scenario})
		if err != nil {
			return err
		}
		if f.Found > 0 {
			return fmt.Errorf("%w, in %d of %d seeds: %s: %s", ErrUnsound, f.Found, f.Seeds, f.by(), f.First)
		}
	}
	_, _ = fmt.Fprintf(o.Out, "%-28s found in 0 of %d seeds\n", "(none)", o.Seeds)
	return nil
}

// Patch is the mutant's file as it would be.
func (m Mutant) Patch(module string) ([]byte, error) {
	src, err := os.ReadFile(filepath.Join(module, filepath.FromSlash(m.File)))
	if err != nil {
		return nil, fmt.Errorf("mutant %s: %w", m.Name, err)
	}
	if n := bytes.Count(src, []byte(m.Old)); n != 1 {
		return nil, fmt.Errorf("mutant %s: its text is in %s %d times, want once: the safeguard has changed, so change the mutant with it", m.Name, m.File, n)
	}
	return bytes.Replace(src, []byte(m.Old), []byte(m.New), 1), nil
}

// build compiles the simulation with a mutant in place of its file.
func build(ctx context.Context, module string, m Mutant) (sim.Binary, error) {
	if m.File == "" {
		return sim.Build(ctx, module)
	}
	module, err := filepath.Abs(module)
	if err != nil {
		return sim.Binary{}, err
	}
	dir, err := os.MkdirTemp("", "holdfast-selftest-")
	if err != nil {
		return sim.Binary{}, fmt.Errorf("make a directory for its source: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	overlay, err := m.overlay(module, dir)
	if err != nil {
		return sim.Binary{}, err
	}
	return sim.Build(ctx, module, "-overlay", overlay)
}

// overlay writes the file that puts the mutant in place of the source.
func (m Mutant) overlay(module, dir string) (string, error) {
	src, err := m.Patch(module)
	if err != nil {
		return "", err
	}
	patched, overlay := filepath.Join(dir, m.Name+".go"), filepath.Join(dir, m.Name+".json")
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {filepath.Join(module, filepath.FromSlash(m.File)): patched}})
	if err != nil {
		return "", err
	}
	if err := errors.Join(os.WriteFile(patched, src, 0o600), os.WriteFile(overlay, replace, 0o600)); err != nil {
		return "", fmt.Errorf("write mutant %s: %w", m.Name, err)
	}
	return overlay, nil
}

// try builds a mutant and runs its seeds, from 1 on.
func try(ctx context.Context, o Options, m Mutant) (Finding, error) {
	f := Finding{Mutant: m, Checks: map[string]int{}}
	b, err := build(ctx, o.Module, m)
	if err != nil {
		return f, fmt.Errorf("build mutant %s: %w", m.Name, err)
	}
	defer b.Close()
	count := func(one, _ sim.Result) { f.count(one) }
	if m.Scenario == "" {
		_, err = b.Run(ctx, sim.Options{Module: o.Module, From: 1, Seeds: o.Seeds, Span: o.Span, Out: io.Discard, Each: count})
	} else {
		err = f.play(ctx, o, b)
	}
	if err != nil {
		return f, fmt.Errorf("run mutant %s: %w", m.Name, err)
	}
	return f, nil
}

// play runs the mutant's scenario with each seed.
func (f *Finding) play(ctx context.Context, o Options, b sim.Binary) error {
	for seed := range uint64(o.Seeds) {
		one, err := b.Run(ctx, sim.Options{Module: o.Module, Seed: seed + 1, Scenario: []byte(f.Mutant.Scenario), Out: io.Discard})
		if err != nil {
			return err
		}
		f.count(one)
	}
	return nil
}

// count adds the result of one seed.
func (f *Finding) count(one sim.Result) {
	f.Seeds++
	if len(one.Problems) == 0 {
		return
	}
	f.Found++
	f.First = cmp.Or(f.First, one.Problems[0])
	for _, check := range one.Broken() {
		f.Checks[check]++
	}
}

// mostNamed keeps a line of the table readable: a lost vote shows everywhere.
const mostNamed = 4

// by names the checks, the one that noticed it most often first.
func (f Finding) by() string {
	var names []string
	for name := range f.Checks {
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b string) int {
		if f.Checks[a] != f.Checks[b] {
			return f.Checks[b] - f.Checks[a]
		}
		return strings.Compare(a, b)
	})
	for i, name := range names {
		names[i] = fmt.Sprintf("%s (%d)", name, f.Checks[name])
	}
	switch n := len(names); {
	case n == 0:
		return "nothing"
	case n > mostNamed:
		names = append(names[:mostNamed], fmt.Sprintf("and %d more", n-mostNamed))
	}
	return strings.Join(names, ", ")
}

// Table is the findings in Markdown.
func Table(findings []Finding) string {
	var b strings.Builder
	b.WriteString("| mutant | what it does not do any more | seeds | found by (seeds) |\n|---|---|---|---|\n")
	for _, f := range findings {
		fmt.Fprintf(&b, "| `%s` | %s | %d of %d | %s |\n", f.Mutant.Name, f.Mutant.Lost, f.Found, f.Seeds, f.by())
	}
	return b.String()
}
