package snakemake

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

//go:embed rules.py
var rulesProgram string

// rulesFile, beside the job scripts, keeps the workflow for the other jobs of a run.
const rulesFile = "holdfast-rules.json"

// workflow is what rules.py reports.
type workflow struct {
	Rules    map[string]rule `json:"rules"`
	Sources  []string        `json:"sources"`  // Snakefiles and configuration files, absolute
	Probed   []string        `json:"probed"`   // paths that a Snakefile looked for and found, absolute
	Mentions string          `json:"mentions"` // the configuration and other text in which to look for absolute paths

	Opened    []string `json:"opened"`    // files that a Snakefile tried to read, also through a library, absolute
	Written   []string `json:"written"`   // files that it writes whenever it is read, absolute
	Variables []string `json:"variables"` // the environment variables that it looked for and found
}

type rule struct {
	Outputs    []declared `json:"outputs"`
	Logs       []declared `json:"logs"` // with the benchmark
	Checkpoint bool       `json:"checkpoint"`
}

// declared is a file that a rule writes.
type declared struct {
	Pattern   string `json:"pattern"`   // the name of each wildcard is between NUL characters
	Update    bool   `json:"update"`    // the job starts from its old content
	Transient bool   `json:"transient"` // it may be gone when the job ends
}

// fill returns a pattern with its text passed through literal and its wildcards through value.
func (d declared) fill(literal, value func(string) string) string {
	pieces := strings.Split(d.Pattern, "\x00")
	for i, piece := range pieces {
		if i%2 == 0 {
			pieces[i] = literal(piece)
		} else {
			pieces[i] = value(piece)
		}
	}
	return strings.Join(pieces, "")
}

// readWorkflow runs the user's Snakemake, for the first job of a run.
func (j *Job) readWorkflow(ctx context.Context) (*workflow, error) {
	w := new(workflow)
	if j.python == "" {
		return w, nil
	}
	file := filepath.Join(j.runDir(), rulesFile)
	text, err := os.ReadFile(file)
	if err == nil && json.Unmarshal(text, w) == nil {
		return w, nil
	}
	cmd := exec.CommandContext(ctx, j.python, slices.Concat([]string{"-c", rulesProgram, file}, j.args)...)
	cmd.Dir = j.start
	output, err := cmd.CombinedOutput()
	if err == nil {
		text, err = os.ReadFile(file)
	}
	if errors.Is(err, fs.ErrNotExist) && len(output) > 0 {
		err = errors.New("it ended early")
	}
	if err != nil {
		const shownBytes = 2000
		return nil, fmt.Errorf("cannot read the workflow's rules with %s: %w\n%s", j.python, err, output[max(0, len(output)-shownBytes):])
	}
	return w, json.Unmarshal(text, w)
}

// target is a rule with values for its wildcards. A group has several.
type target struct {
	rule      string
	wildcards map[string]string
}

// targets reads words such as "align:sample=a,lane=1". A value with a comma is in quotes.
func (j *Job) targets() (targets []target) {
	if j.Rule != "" {
		return []target{{j.Rule, j.Wildcards}}
	}
	for _, word := range j.flag("--target-jobs") {
		name, rest, _ := strings.Cut(word, ":")
		t := target{name, map[string]string{}}
		for rest != "" {
			var key, value string
			key, rest, _ = strings.Cut(rest, "=")
			if quoted, ok := strings.CutPrefix(rest, `"`); ok {
				value, rest, _ = strings.Cut(quoted, `"`)
				rest = strings.TrimPrefix(rest, ",")
			} else {
				value, rest, _ = strings.Cut(rest, ",")
			}
			t.wildcards[key] = value
		}
		targets = append(targets, t)
	}
	return targets
}

// products returns the job's outputs and logs, whose patterns have no wildcards left.
func (j *Job) products(w *workflow) (outputs, logs []declared, err error) {
	for _, t := range j.targets() {
		r, known := w.Rules[t.rule]
		if !known && j.python != "" {
			return nil, nil, fmt.Errorf("rule %s is missing when the Snakefile is read for a job: define it regardless of the command line", t.rule)
		}
		outputs = append(outputs, t.expand(r.Outputs)...)
		logs = append(logs, t.expand(r.Logs)...)
	}
	for _, file := range j.Output {
		outputs = append(outputs, declared{Pattern: file})
	}
	for _, file := range j.Log {
		logs = append(logs, declared{Pattern: file})
	}
	return outputs, logs, nil
}

func (t target) expand(files []declared) []declared {
	files = slices.Clone(files)
	for i, d := range files {
		files[i].Pattern = d.fill(strings.Clone, func(name string) string { return t.wildcards[name] })
	}
	return files
}

func (w *workflow) checkpointOutputs() (outputs []declared) {
	for _, r := range w.Rules {
		if r.Checkpoint {
			outputs = append(outputs, r.Outputs...)
		}
	}
	return outputs
}
