package snakemake

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
)

const (
	workDir = "/work"

	maxOutputs         = 64      // of a spec
	defaultMemoryBytes = 1 << 30 // about what Snakemake assumes for a cluster job
	defaultPIDs        = 256     // Snakemake, a shell and a pipeline of threaded programs
)

// Job is a job script with the properties from its second line.
type Job struct {
	Rule      string         `json:"rule"`
	Group     string         `json:"groupid"`
	Input     []string       `json:"input"`
	Output    []string       `json:"output"`
	Log       []string       `json:"log"`
	Threads   int            `json:"threads"`
	Resources map[string]any `json:"resources"`

	dir    string // the workflow's directory, absolute
	path   string // of the script, from dir
	script string
}

// nonFinite matches the numbers that Python writes and JSON lacks.
var nonFinite = regexp.MustCompile(`([:,\[] ?)(NaN|-?Infinity)\b`)

// ReadJob reads a job script that Snakemake wrote for the workflow in dir.
func ReadJob(dir, file string) (*Job, error) {
	script, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	j := &Job{dir: dir, script: string(script)}
	_, rest, found := strings.Cut(j.script, "\n# properties = ")
	if !found {
		return nil, fmt.Errorf(`%s is not a job script of Snakemake: it has no line "# properties = ..."`, file)
	}
	properties, _, _ := strings.Cut(rest, "\n")
	if json.Unmarshal([]byte(properties), j) != nil {
		// Only as a last resort, as this could change a file's name.
		if err := json.Unmarshal([]byte(nonFinite.ReplaceAllString(properties, "${1}null")), j); err != nil {
			return nil, fmt.Errorf("the properties in %s: %w", file, err)
		}
	}
	var inside bool
	j.path, inside = j.local(file)
	if !inside {
		return nil, fmt.Errorf("%s is outside the current directory, which must be the workflow's", file)
	}
	return j, nil
}

// local returns a file's path from the workflow's directory, if it is inside it.
func (j *Job) local(file string) (name string, inside bool) {
	if filepath.IsAbs(file) {
		var err error
		if file, err = filepath.Rel(j.dir, file); err != nil {
			return "", false
		}
	}
	return path.Clean(filepath.ToSlash(file)), filepath.IsLocal(file)
}

// localFiles returns those of files that must be transferred. The others must be
// among the task's mounts or, if they are only read, programs.
func (j *Job) localFiles(files []string, spec *client.TaskSpec, written bool) (names []string, err error) {
	for _, file := range files {
		if name, inside := j.local(file); inside {
			names = append(names, name)
			continue
		}
		below := func(dir string) bool { return blob.Within(path.Clean(file), dir) }
		mounted := slices.ContainsFunc(spec.Mounts, func(m client.Mount) bool {
			return below(cmp.Or(m.Target, m.Source)) && (m.Writable || !written)
		})
		if !mounted && (written || !below("/usr")) {
			return nil, fmt.Errorf("%s is outside the workflow's directory: use a path inside it, which may be a symbolic link, or add --mount to the profile", file)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// Prepare completes a spec, which holds the user's defaults, to run the job. It writes a
// tar to bundle, which becomes the first input.
func (j *Job) Prepare(spec *client.TaskSpec, bundle *os.File, warn func(string)) error {
	spec.Name = cmp.Or(spec.Name, j.Rule, j.Group)
	spec.Command = []string{"sh", j.path}
	j.setLimits(spec)
	if err := j.setOutputs(spec); err != nil {
		return err
	}
	inputs, err := j.localFiles(j.Input, spec, false)
	if err != nil {
		return err
	}
	if err := j.checkSnakefile(); err != nil {
		return err
	}
	separate, err := j.writeBundle(bundle, inputs, spec, warn)
	if err != nil {
		return err
	}
	first := client.Input{Path: bundle.Name(), Name: ".", Archive: true}
	spec.Inputs = slices.Concat([]client.Input{first}, separate, spec.Inputs)
	return nil
}

// resource returns a numeric resource, or 0 for none or for Snakemake's "<TBD>".
func (j *Job) resource(name string) float64 {
	value, _ := j.Resources[name].(float64)
	return max(value, 0)
}

// size returns a resource that Snakemake has in megabytes and, derived, in mebibytes.
func (j *Job) size(name string) int64 {
	return int64(cmp.Or(j.resource(name+"_mb")*1e6, j.resource(name+"_mib")*(1<<20)))
}

func (j *Job) setLimits(spec *client.TaskSpec) {
	limits := &spec.Resources
	if j.Threads > 1 || limits.CPUMillis == 0 {
		limits.CPUMillis = 1000 * max(j.Threads, 1)
	}
	limits.MemoryBytes = cmp.Or(j.size("mem"), limits.MemoryBytes, defaultMemoryBytes)
	limits.PIDs = cmp.Or(limits.PIDs, defaultPIDs)
	// Not every node can make a disk, so ask for one only if /work in memory is too small.
	if disk := j.size("disk"); disk > limits.MemoryBytes/2 {
		spec.DiskBytes = max(spec.DiskBytes, disk)
	}
	if minutes := j.resource("runtime"); minutes > 0 {
		spec.Timeouts.Run = client.Duration(minutes * float64(time.Minute))
	}
}

// setOutputs declares the job's outputs, and its logs as optional ones.
func (j *Job) setOutputs(spec *client.TaskSpec) error {
	outputs, err := j.localFiles(j.Output, spec, true)
	if err != nil {
		return err
	}
	logs, err := j.localFiles(j.Log, spec, true)
	if err != nil {
		return err
	}
	for len(spec.Outputs)+len(logs)+len(outputs) > maxOutputs {
		if outputs, err = widen(outputs); err != nil {
			return fmt.Errorf("rule %s has %d outputs: %w", spec.Name, len(j.Output), err)
		}
	}
	logs = slices.DeleteFunc(logs, func(log string) bool { return withinAny(log, outputs) })
	spec.Outputs = slices.Concat(spec.Outputs, outputs, logs)
	spec.OptionalOutputs = slices.Concat(spec.OptionalOutputs, logs)
	return nil
}

// widen replaces the deepest names by their directories.
func widen(names []string) ([]string, error) {
	deepest := 0
	for _, name := range names {
		deepest = max(deepest, strings.Count(name, "/"))
	}
	if deepest == 0 {
		return nil, errors.New("too many are at the top of the workflow's directory: put them in a subdirectory")
	}
	var wider []string
	for _, name := range names {
		if strings.Count(name, "/") == deepest {
			name = path.Dir(name)
		}
		wider = append(wider, name)
	}
	slices.Sort(wider)
	return slices.Compact(wider), nil
}

func withinAny(name string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return blob.Within(name, path.Clean(dir)) })
}

var (
	interpreter   = regexp.MustCompile(`\S+ -m snakemake `)
	snakefileFlag = regexp.MustCompile(`--snakefile '([^']+)'`)
)

func (j *Job) checkSnakefile() error {
	if match := snakefileFlag.FindStringSubmatch(j.script); match != nil {
		if _, inside := j.local(match[1]); !inside {
			return fmt.Errorf("%s is outside the working directory, so tasks cannot get it: run Snakemake without --directory", match[1])
		}
	}
	return nil
}

// relocate changes a text's paths in the workflow's directory to those in the task.
// Version 8 leaves a plain directory after cd unquoted.
func (j *Job) relocate(text string) string {
	dir := regexp.MustCompile(`(?m)(^|[\s'"=])` + regexp.QuoteMeta(j.dir) + `($|[/'"]| &&)`)
	return dir.ReplaceAllString(text, "${1}"+workDir+"${2}")
}

// taskScript is the job script for the task, which has its own installation of Snakemake.
func (j *Job) taskScript() string {
	return interpreter.ReplaceAllString(j.relocate(j.script), "snakemake ")
}
