package clispec

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// scriptHeadBytes is how much of a script is searched for directives, which come first.
const scriptHeadBytes = 16 << 10

// interpreters take a script as their first argument that is not an option. A version
// may follow the name.
var interpreters = []string{"sh", "bash", "dash", "zsh", "python", "Rscript", "julia", "perl", "ruby", "node"}

// slurmFlags gives the flag of run for the options of sbatch that have one.
var slurmFlags = map[string]string{
	"--mem": "--memory", "--mem-per-cpu": "--memory", "--cpus-per-task": "--cpus", "-c": "--cpus", "--time": "--timeout", "-t": "--timeout",
	"--array": "--array", "-a": "--array", "--job-name": "--name", "-J": "--name", "--dependency": "--after", "--tmp": "--disk",
	"--gres": "--gpus", "--gpus": "--gpus", "-G": "--gpus",
}

func WarnAboutScript(a *cli.App, step client.StepSpec, dir string) {
	for _, hint := range scriptHints(step, dir) {
		a.Warn("%s", cli.Clean(hint))
	}
}

// WarningAboutFirstScript checks only the first spec of a file, which may hold millions.
func WarningAboutFirstScript(a *cli.App, next Reader, dir string) Reader {
	checked := false
	return func() (Entry, error) {
		entry, err := next()
		if err == nil && !checked {
			checked = true
			WarnAboutScript(a, client.StepSpec{TaskSpec: entry.Spec}, dir)
		}
		return entry, err
	}
}

// scriptHints returns warnings about the script of a step whose inputs still have
// their local paths. Relative paths start at dir.
func scriptHints(step client.StepSpec, dir string) (hints []string) {
	spec := &step.TaskSpec
	if hint := slurmHint("standard input", []byte(spec.Stdin)); hint != "" {
		hints = append(hints, hint)
	}
	script := scriptOf(spec.Command)
	if script == "" {
		return hints
	}
	local, sent := localScript(spec, script, dir)
	head, err := readHead(local)
	if err != nil {
		return hints
	}
	getsOtherFiles := len(step.InputsFrom) > 0 || spec.FilesFrom != ""
	if !sent && !getsOtherFiles && !mayBeOnTheNode(spec, script) {
		hints = append(hints, fmt.Sprintf("%s is a file here, but the task does not get it: %s", script, howToSend(script)))
	}
	if hint := slurmHint(script, head); hint != "" {
		hints = append(hints, hint)
	}
	return hints
}

// scriptOf returns the file that a command runs, or "" if it is found in the PATH.
func scriptOf(command []string) string {
	if len(command) == 0 {
		return ""
	}
	if !slices.Contains(interpreters, strings.TrimRight(path.Base(command[0]), "0123456789.")) {
		if strings.Contains(command[0], "/") || path.Ext(command[0]) != "" {
			return command[0]
		}
		return ""
	}
	for _, word := range command[1:] {
		if word == "-c" || word == "-m" {
			return ""
		}
		if !strings.HasPrefix(word, "-") {
			return word
		}
	}
	return ""
}

// localScript returns the local file that the task sees as script. If no input brings
// it, that is the file which a local shell would have run.
func localScript(spec *client.TaskSpec, script, dir string) (file string, sent bool) {
	from := func(name string) string {
		if filepath.IsAbs(name) {
			return name
		}
		return filepath.Join(dir, name)
	}
	inWork := strings.TrimPrefix(path.Clean(script), "/work/")
	for _, in := range spec.Inputs {
		if in.Path == "" {
			continue
		}
		name := in.Name
		if info, err := os.Stat(from(in.Path)); name == "" || err == nil && !info.IsDir() && strings.HasSuffix(name, "/") {
			name += in.DefaultName()
		}
		below, err := filepath.Rel(name, inWork)
		if err != nil || !filepath.IsLocal(below) {
			continue
		}
		file = filepath.Join(from(in.Path), below)
		if _, err := os.Stat(file); err == nil {
			return file, true
		}
	}
	return from(script), false
}

// mayBeOnTheNode reports whether something other than a local input could provide script.
func mayBeOnTheNode(spec *client.TaskSpec, script string) bool {
	if spec.Image != "" || len(spec.Mounts)+len(spec.Volumes) > 0 || spec.WorkDir != "" {
		return true
	}
	if slices.ContainsFunc(spec.Inputs, func(in client.Input) bool { return in.Path == "" || in.Archive }) {
		return true
	}
	top, _, _ := strings.Cut(strings.TrimPrefix(script, "/"), "/")
	return path.IsAbs(script) && slices.Contains([]string{"usr", "bin", "sbin", "lib", "lib64", "etc", "dev", "proc"}, top)
}

func howToSend(script string) string {
	name := path.Clean(script)
	switch {
	case !filepath.IsLocal(name):
		return fmt.Sprintf("add --input %s, and run it as ./%s", script, path.Base(name))
	case strings.Contains(name, "/"):
		return fmt.Sprintf("add --input %s:%[1]s", name)
	}
	return "add --input " + name
}

// readHead reads the start of a regular file. Opening a pipe could block.
func readHead(file string) ([]byte, error) {
	info, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", file)
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, scriptHeadBytes))
}

// slurmLosses follows the hint about a script's #SBATCH lines.
const slurmLosses = ". The script also gets no SLURM_ variables, none of your own, no GPU without --gpus, and a home that vanishes. " +
	"To run it as Slurm would, use 'holdfast slurm sbatch': see run/slurm.md in the manual"

// slurmHint says that a script's #SBATCH lines are ignored, and which flags replace them.
func slurmHint(name string, script []byte) string {
	found := false
	var flags []string
	for line := range bytes.Lines(script) {
		options, ok := bytes.CutPrefix(line, []byte("#SBATCH"))
		if !ok {
			continue
		}
		found = true
		for _, word := range strings.Fields(string(options)) {
			option, _, _ := strings.Cut(word, "=")
			if flag := slurmFlags[option]; flag != "" && !slices.Contains(flags, flag) {
				flags = append(flags, flag)
			}
		}
	}
	switch {
	case !found:
		return ""
	case len(flags) == 0:
		return fmt.Sprintf("the #SBATCH lines of %s have no effect: see the flags of holdfast run%s", name, slurmLosses)
	}
	return fmt.Sprintf("the #SBATCH lines of %s have no effect: use the flags %s%s", name, strings.Join(flags, ", "), slurmLosses)
}
