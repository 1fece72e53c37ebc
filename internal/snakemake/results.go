package snakemake

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"holdfast/client/blob"
)

const (
	maxOutputs = 64 // of a spec

	// aliasDir stands for results that a spec cannot list. The task links to each from there, by its number.
	aliasDir = stateDir + "/results"
)

// Results is what comes back from a job's task. It is decided before the task exists.
type Results struct {
	Root    string   `json:"root"` // what /work stands for
	Files   []Result `json:"files"`
	Aliased bool     `json:"aliased,omitempty"`
	Extra   []string `json:"extra,omitempty"` // the outputs from the profile's flags

	Plan map[string]string `json:"plan,omitempty"` // its pieces, for Difference

	// Ticket makes fetching them part of the upload's file operation, as it is for run.
	Ticket string `json:"ticket,omitempty"`
}

// Result is a declared output, log or benchmark.
type Result struct {
	Name     string `json:"name"`  // in /work
	Local    string `json:"local"` // absolute
	Log      bool   `json:"log,omitempty"`
	Optional bool   `json:"optional,omitempty"`
}

// declareResults sets the results and the spec's outputs. It returns the existing files
// that the job updates.
func (p *preparation) declareResults() (updated []string, err error) {
	outputs, logs := p.plan.Outputs, p.plan.Logs
	p.Results = Results{Root: p.root, Extra: p.Spec.Outputs, Plan: p.plan.Pieces}
	var files []Result
	for i, d := range slices.Concat(outputs, logs) {
		if strings.Contains(d.Path, "__snakemake_dynamic__") {
			return nil, fmt.Errorf("rule %s has a dynamic() output, which cannot be copied back: use a checkpoint, or list the rule in localrules", p.Spec.Name)
		}
		local := p.job.absolute(d.Path)
		if !p.covers(local) {
			if err := checkOutside(d.Path, &p.Spec, true); err != nil {
				return nil, err
			}
			continue
		}
		isLog := i >= len(outputs)
		f := Result{Name: p.entryName(local), Local: local, Log: isLog, Optional: isLog || d.Transient}
		if slices.Contains(p.trees, local) || !blob.ValidName(f.Name) {
			return nil, fmt.Errorf("rule %s cannot have the output %q: give it another name", p.Spec.Name, d.Path)
		}
		if target, err := filepath.EvalSymlinks(local); err == nil && d.Update {
			f.Local = target // a local job would write through a link
			updated = append(updated, local)
		}
		files = append(files, f)
	}
	p.Results.Files = outermost(files)
	p.setOutputs()
	return updated, nil
}

// entryName returns the name in /work of a file that may be a link, or may not exist.
func (p *preparation) entryName(file string) string {
	name := p.name(file)
	parent := p.tree.reach(path.Dir(name))
	p.tree.open(parent)
	return path.Join(parent, path.Base(name))
}

// outermost keeps the first of each name, unless it is within another.
func outermost(files []Result) (kept []Result) {
	names := map[string]bool{}
	for _, f := range files {
		names[f.Name] = true
	}
	seen := map[string]bool{}
	for _, f := range files {
		nested := false
		for dir := path.Dir(f.Name); dir != "."; dir = path.Dir(dir) {
			nested = nested || names[dir]
		}
		if !nested && !seen[f.Name] {
			kept = append(kept, f)
		}
		seen[f.Name] = true
	}
	return kept
}

func (p *preparation) setOutputs() {
	r := &p.Results
	r.Aliased = len(r.Extra)+len(r.Files) > maxOutputs || slices.ContainsFunc(r.Files, func(f Result) bool { return blob.IsPattern(f.Name) })
	files := r.Files
	if r.Aliased {
		files = []Result{{Name: aliasDir + "/*", Optional: true}}
	}
	p.Spec.Outputs = slices.Clone(p.Spec.Outputs)
	p.Spec.OptionalOutputs = slices.Clone(p.Spec.OptionalOutputs)
	for _, f := range files {
		p.Spec.Outputs = append(p.Spec.Outputs, f.Name)
		if f.Optional {
			p.Spec.OptionalOutputs = append(p.Spec.OptionalOutputs, f.Name)
		}
	}
}

func resultsFile(dir, task string) string {
	return filepath.Join(dir, stateDir, filepath.Base(task)+".json")
}

// Submitted keeps the results for LoadResults.
func (s *Submission) Submitted(task string) error { return save(resultsFile(s.dir, task), s.Results) }

// LoadResults returns the results of a task that was submitted from dir.
func LoadResults(dir, task string) (*Results, error) {
	text, err := os.ReadFile(resultsFile(dir, task))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s has no record of the files of task %s: run its job again", stateDir, task)
	}
	if err != nil {
		return nil, err
	}
	r := new(Results)
	return r, json.Unmarshal(text, r)
}

// ForgetResults removes what Submitted kept.
func ForgetResults(dir, task string) { _ = os.Remove(resultsFile(dir, task)) }

// MoveFunc moves an entry to the same name in dir, which may be on another disk.
type MoveFunc func(from *os.Root, name, dir string) error

// Deliver moves the results out of a task's extracted outputs: all if it succeeded, and
// otherwise only its logs. It leaves the Extra outputs. If an output is missing, nothing
// is moved, because Snakemake would take an old file of that name for the result.
func (r *Results) Deliver(from *os.Root, succeeded bool, move MoveFunc) error {
	var present []int
	for i, f := range r.Files {
		info, err := from.Lstat(r.storedName(i))
		switch {
		case err == nil && (succeeded || f.Log && info.Mode().IsRegular()):
			present = append(present, i)
		case succeeded && !f.Optional:
			return fmt.Errorf("the job did not create its output %s", f.Name)
		}
	}
	if err := r.redirectLinks(from, present); err != nil {
		return err
	}
	for _, i := range present {
		if err := r.deliver(from, i, move); err != nil {
			return fmt.Errorf("%s: %w", r.Files[i].Name, err)
		}
	}
	return from.RemoveAll(".snakemake")
}

func (r *Results) storedName(i int) string {
	if r.Aliased {
		return path.Join(aliasDir, strconv.Itoa(i))
	}
	return r.Files[i].Name
}

func (r *Results) deliver(from *os.Root, i int, move MoveFunc) error {
	const moving = stateDir + "/moving" // where it takes its local name
	dir, base := filepath.Split(r.Files[i].Local)
	if err := errors.Join(from.MkdirAll(moving, 0o700), os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	parent, err := from.OpenRoot(moving)
	if err != nil {
		return err
	}
	defer parent.Close()
	if err := errors.Join(parent.RemoveAll(base), from.Rename(r.storedName(i), path.Join(moving, base))); err != nil {
		return err
	}
	// A directory is replaced, not merged: files of an earlier run must not stay in it.
	fresh, err := parent.Lstat(base)
	if err != nil {
		return err
	}
	if fresh.IsDir() {
		if err := os.RemoveAll(r.Files[i].Local); err != nil {
			return err
		}
	}
	return move(parent, base, dir)
}
