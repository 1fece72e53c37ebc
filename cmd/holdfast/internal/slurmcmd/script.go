package slurmcmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/cmd/holdfast/internal/slurm"
)

// maxScriptBytes is Slurm's limit. What must fit in a job is the compressed script.
const maxScriptBytes = 4 << 20

// readCall returns the script and all options of a call of sbatch, and Slurm's reading if that finds another file.
func (in *invocation) readCall() (ours, slurms *slurm.Reading, err error) {
	switch {
	case in.given.Has("wrap") && len(in.words) > 0:
		return nil, nil, errors.New("--wrap takes the whole command as one word, and no script or arguments")
	case in.given.Has("wrap"):
		script, err := slurm.ReadScript("--wrap", "#!/bin/sh\n"+in.given.Value("wrap")+"\n")
		if err != nil {
			return nil, nil, err
		}
		script.Options = nil
		return in.reading(script, "wrap"), nil, nil
	case len(in.words) == 0:
		script, err := readScriptFrom("standard input", in.In)
		if err != nil {
			return nil, nil, err
		}
		return in.reading(script, "sbatch"), nil, nil
	}
	search, _ := in.Env("PATH")
	file, slurmsFile := findScript(in.words[0]), findScriptAsSlurm(in.words[0], in.given.Value("chdir"), search)
	ours = in.readFile(file, in.words[0])
	if file == slurmsFile || sameFile(file, slurmsFile) {
		return ours, nil, ours.Err
	}
	slurms = in.readFile(slurmsFile, slurmsFile)
	if ours.Err != nil && (slurms.Err == nil || errors.Is(ours.Err, os.ErrNotExist)) {
		return slurms, nil, slurms.Err
	}
	slurms.Difference = fmt.Sprintf("the job runs %s, where Slurm would run %s: give the script's absolute path", file, slurmsFile)
	return ours, slurms, ours.Err
}

// reading takes the job's default name.
func (in *invocation) reading(script *slurm.Script, name string) *slurm.Reading {
	options := slices.Concat(slurm.Options{{Name: "job-name", Value: name}}, script.Options, slurm.FromEnvironment(in.Env), in.given)
	return &slurm.Reading{Script: script, Options: options}
}

func findScript(name string) string {
	_, err := os.Stat(name)
	if found, _ := exec.LookPath(name); errors.Is(err, os.ErrNotExist) && found != "" {
		return found
	}
	return name
}

// findScriptAsSlurm looks in the directory of --chdir, and then in the search path, unless the name starts with a dot or a slash.
func findScriptAsSlurm(name, chdir, search string) string {
	if strings.HasPrefix(name, ".") || filepath.IsAbs(name) {
		return name
	}
	for _, dir := range append([]string{chdir}, filepath.SplitList(search)...) {
		file := name
		if dir != "" {
			file = strings.TrimSuffix(dir, "/") + "/" + name // cleaning would take ".." out of the wrong directory after a link
		}
		if _, err := os.Stat(file); err == nil {
			return file
		}
	}
	return name
}

// readFile takes the name by which messages call the file.
func (in *invocation) readFile(file, name string) *slurm.Reading {
	opened, err := os.Open(file)
	if err != nil {
		return &slurm.Reading{Err: err}
	}
	defer opened.Close()
	script, err := readScriptFrom(name, opened)
	if err != nil {
		return &slurm.Reading{Err: err}
	}
	r := in.reading(script, filepath.Base(name))
	script.Path, r.Err = filepath.Abs(file)
	return r
}

func readScriptFrom(name string, r io.Reader) (*slurm.Script, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxScriptBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxScriptBytes {
		return nil, fmt.Errorf("%s has more than %d MiB", name, maxScriptBytes>>20)
	}
	return slurm.ReadScript(name, string(text))
}
