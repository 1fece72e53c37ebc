package snakemake

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/shell"

	"holdfast/internal/lazyregexp"
)

// Job is a job script with the properties from its second line.
type Job struct {
	Rule      string         `json:"rule"`
	Group     string         `json:"groupid"`
	Input     []string       `json:"input"`  // null from version 8 on, if there are over 100
	Output    []string       `json:"output"` // likewise
	Log       []string       `json:"log"`
	Threads   int            `json:"threads"`
	Resources map[string]any `json:"resources"`

	dir        string // Snakemake's working directory, absolute
	file       string // the script, absolute
	script     string
	properties string

	// These come from the line that starts Snakemake again.
	start  string // the directory in which it starts, before any workdir: of the Snakefile
	python string // "" if there is no such line
	args   []string
}

var (
	// nonFinite matches the numbers that Python writes and JSON lacks.
	nonFinite   = lazyregexp.New(`([:,\[] ?)(NaN|-?Infinity)\b`)
	interpreter = lazyregexp.New(`\S+ -m snakemake `)
)

// ReadJob reads a job script that Snakemake wrote for the workflow in dir.
func ReadJob(dir, file string) (*Job, error) {
	script, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	j := &Job{dir: dir, start: dir, script: string(script)}
	j.file = j.absolute(file)
	_, rest, found := strings.Cut(j.script, "\n# properties = ")
	if !found {
		return nil, fmt.Errorf(`%s is not a job script of Snakemake: it has no line "# properties = ..."`, file)
	}
	j.properties, rest, _ = strings.Cut(rest, "\n")
	if json.Unmarshal([]byte(j.properties), j) != nil {
		// Only as a last resort, as this could change a file's name.
		if err := json.Unmarshal([]byte(nonFinite().ReplaceAllString(j.properties, "${1}null")), j); err != nil {
			return nil, fmt.Errorf("the properties in %s: %w", file, err)
		}
	}
	if !within(j.file, dir) {
		return nil, fmt.Errorf("%s is outside the current directory, which must be the workflow's", file)
	}
	for line := range strings.Lines(rest) {
		if !interpreter.MatchString(line) {
			continue
		}
		if err := j.readCommand(line); err != nil {
			return nil, fmt.Errorf("the command in %s: %w", file, err)
		}
	}
	return j, nil
}

// readCommand reads "cd DIR && ... PYTHON -m snakemake ARG... && ...".
func (j *Job) readCommand(line string) error {
	words, err := shell.NewLex('\\').ProcessWords(line, shell.EnvsFromSlice(nil))
	if err != nil {
		return err
	}
	if len(words) > 1 && words[0] == "cd" {
		j.start = j.absolute(words[1])
	}
	for i := 1; i+1 < len(words); i++ {
		if words[i] == "-m" && words[i+1] == "snakemake" {
			j.python = words[i-1]
			j.args = words[i+2:]
		}
	}
	if end := slices.Index(j.args, "&&"); end >= 0 {
		j.args = j.args[:end]
	}
	return nil
}

// flag returns the values of one of the command's flags.
func (j *Job) flag(name string) []string {
	at := slices.Index(j.args, name)
	if at < 0 {
		return nil
	}
	values := j.args[at+1:]
	if end := slices.IndexFunc(values, func(word string) bool { return strings.HasPrefix(word, "--") }); end >= 0 {
		return values[:end]
	}
	return values
}

// inputs returns the job's input files. Snakemake also lists them as files to wait for.
func (j *Job) inputs() ([]string, error) {
	if j.Input != nil {
		return j.Input, nil
	}
	files := slices.Clone(j.flag("--wait-for-files"))
	for _, list := range j.flag("--wait-for-files-file") {
		text, err := os.ReadFile(j.absolute(list))
		if err != nil {
			return nil, err
		}
		files = append(files, strings.Split(string(text), "\n")...)
	}
	return slices.DeleteFunc(files, func(file string) bool { return file == "" || file == j.runDir() }), nil
}

// mayRunOtherRules reports whether the job's Snakemake considers the whole workflow. Before
// version 9.6.2 it does for a job whose inputs come from a checkpoint.
func (j *Job) mayRunOtherRules() bool { return j.python != "" && j.flag("--allowed-rules") == nil }

// runDir is the directory of job scripts, which lasts for one run of Snakemake.
func (j *Job) runDir() string { return filepath.Dir(j.file) }

func (j *Job) absolute(file string) string {
	if filepath.IsAbs(file) {
		return filepath.Clean(file)
	}
	return filepath.Join(j.dir, file)
}

// within reports whether a clean, absolute path is dir or below it.
func within(file, dir string) bool {
	const separator = string(filepath.Separator)
	return file == dir || strings.HasPrefix(file, strings.TrimSuffix(dir, separator)+separator)
}
