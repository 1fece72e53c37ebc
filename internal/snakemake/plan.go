package snakemake

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

//go:embed *.py
var programs embed.FS

// listingsFile, beside the job scripts, keeps what the Snakefile listed for the first job of
// a run. That is the closest to what it listed when Snakemake planned the run.
const listingsFile = "holdfast-listings.json"

// listings has the digests of each directory's names, in order, by its absolute path.
type listings map[string][]string

// request is request.json, which plan.py reads together with listings.json.
type request struct {
	Rule    string `json:"rule"` // "" for a group
	Threads int    `json:"threads"`

	// These are for the user's machine.
	Properties string   `json:"properties,omitempty"`
	Inputs     []string `json:"inputs"`
	Trees      []string `json:"trees,omitempty"`

	// These are for the task, from the plan. It gets no texts, which may hold credentials.
	Digests     map[string]string `json:"digests,omitempty"`
	Places      map[string]string `json:"places,omitempty"`
	JobListings listings          `json:"job_listings,omitempty"`
}

// plan is plan.json: a job as the user's machine resolves it.
type plan struct {
	Difference string            `json:"difference"` // from what the job script says, if any
	Pieces     map[string]string `json:"pieces"`     // the job's description, by subject
	Digests    map[string]string `json:"digests"`    // of the pieces
	Places     map[string]string `json:"places"`     // the task's paths, by the user's

	Outputs     []declared `json:"outputs"`
	Logs        []declared `json:"logs"`        // with the benchmarks
	Sources     []string   `json:"sources"`     // Snakefiles, scripts and configuration files, absolute
	Written     []string   `json:"written"`     // files that the Snakefile writes whenever it is read, absolute
	Checkpoints bool       `json:"checkpoints"` // the workflow has some
	Mentions    string     `json:"mentions"`    // text in which to look for absolute paths

	Listings    listings `json:"listings"`     // made while the Snakefile was read
	JobListings listings `json:"job_listings"` // made afterwards, as by input functions
}

// declared is a file that a job writes.
type declared struct {
	Path      string `json:"path"`
	Update    bool   `json:"update"`    // the job starts from its old content
	Transient bool   `json:"transient"` // it may be gone when the job ends
}

// resolve asks the user's Snakemake what the job would do.
func (j *Job) resolve(ctx context.Context, inputs []string, tempDir string) (*plan, error) {
	if j.python == "" {
		return j.planFromProperties(), nil
	}
	dir, err := os.MkdirTemp(tempDir, "plan-")
	if err != nil {
		return nil, err
	}
	var first listings
	kept := filepath.Join(j.runDir(), listingsFile)
	if err := load(kept, &first); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	r := request{Rule: j.Rule, Threads: j.Threads, Properties: j.properties, Inputs: inputs, Trees: newLayout(j, nil).trees}
	if err := errors.Join(os.CopyFS(dir, programs), save(filepath.Join(dir, "request.json"), r), save(filepath.Join(dir, "listings.json"), first)); err != nil {
		return nil, err
	}
	p, err := j.runResolver(ctx, dir)
	if err != nil {
		return nil, err
	}
	if p.Difference != "" {
		return nil, fmt.Errorf("the job differs from its plan when the Snakefile is read again:\n%s\n%s", p.Difference, adviceOnChance)
	}
	if first == nil {
		err = save(kept, p.Listings)
	}
	return p, err
}

func (j *Job) runResolver(ctx context.Context, dir string) (*plan, error) {
	args := append([]string{filepath.Join(dir, "plan.py"), "resolve", "-m", "snakemake"}, j.args...)
	if runtime.GOOS == "linux" { // macOS's libraries do not survive a fork
		args = slices.Insert(args, 0, filepath.Join(dir, "forkserver.py"), j.runDir())
	}
	cmd := exec.CommandContext(ctx, j.python, args...)
	cmd.Dir = j.start
	output, err := cmd.CombinedOutput()
	p := new(plan)
	if err == nil {
		err = load(filepath.Join(dir, "plan.json"), p)
	}
	if errors.Is(err, fs.ErrNotExist) && cmd.ProcessState != nil {
		err = errors.New("it ended early")
	}
	if err != nil {
		const shownBytes = 2000
		return nil, fmt.Errorf("cannot resolve the job with %s: %w\n%s", j.python, err, output[max(0, len(output)-shownBytes):])
	}
	return p, nil
}

// planFromProperties is for a script that does its work without starting Snakemake.
func (j *Job) planFromProperties() *plan {
	p := new(plan)
	for _, file := range j.Output {
		p.Outputs = append(p.Outputs, declared{Path: file})
	}
	for _, file := range j.Log {
		p.Logs = append(p.Logs, declared{Path: file})
	}
	return p
}

// listingsInTask returns the listings of the directories that the task has, by its paths.
func (p *preparation) listingsInTask(local listings) listings {
	moved := listings{}
	for dir, names := range local {
		name := p.tree.locate(dir)
		if _, listed := p.tree.dirTimes[name]; listed || !isOutside(name) {
			moved[path.Join(workDir, name)] = names
		}
		if isMounted(dir, &p.Spec, false) {
			moved[dir] = names
		}
	}
	return moved
}

const (
	adviceOnChance = "A job must not depend on the time, on chance or on the order of a set: use sorted(), compute the value in the rule's command, or list the rule under localrules:"
	adviceOnTask   = "If the Snakefile reads a variable, list it under envvars:. If it reads a file that is withheld, ignored or outside the workflow's directory, add --input or --mount to the profile."
)

// Difference explains, from the end of a task's output, how its job differed from the plan.
// It returns "" if the task failed for another reason.
func (r *Results) Difference(tail string) string {
	var text strings.Builder
	for line := range strings.Lines(tail) {
		subject, found, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " in the task: ")
		if planned, ok := r.Plan[subject]; ok {
			fmt.Fprintf(&text, "%s\n  on this machine: %s\n  in the task:     %s\n", subject, planned, found)
		}
	}
	if text.Len() == 0 {
		return ""
	}
	return text.String() + adviceOnTask + "\n" + adviceOnChance
}
