package slurmcmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

// maxScriptBytes is Slurm's limit. What must fit in a job is the compressed script.
const maxScriptBytes = 4 << 20

// readScript returns the script of a call of sbatch, and the default name of its job.
func (in *invocation) readScript() (script *translate.Script, jobName string, err error) {
	switch {
	case in.given.Has("wrap") && len(in.words) > 0:
		return nil, "", errors.New("--wrap takes the whole command as one word, and no script or arguments")
	case in.given.Has("wrap"):
		script, err := translate.ReadScript("--wrap", stepd.WrapPrefix+in.given.Value("wrap")+"\n")
		if err != nil {
			return nil, "", err
		}
		script.Options, script.Wrapped = nil, true
		return script, "wrap", nil
	case len(in.words) == 0:
		script, err := readScriptFrom("standard input", in.In)
		return script, "sbatch", err
	}
	search, _ := in.Env("PATH")
	file := findScript(in.words[0], in.given.Value("chdir"), search)
	script, err = readScriptFile(file)
	return script, filepath.Base(file), err
}

// findScript looks in the directory of --chdir, and then in the search path, unless the name starts with a dot or a slash.
func findScript(name, chdir, search string) string {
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

func readScriptFile(file string) (*translate.Script, error) {
	opened, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer opened.Close()
	script, err := readScriptFrom(file, opened)
	if err != nil {
		return nil, err
	}
	script.Path, err = filepath.Abs(file)
	return script, err
}

func readScriptFrom(name string, r io.Reader) (*translate.Script, error) {
	text, err := io.ReadAll(io.LimitReader(r, maxScriptBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxScriptBytes {
		return nil, fmt.Errorf("%s has more than %d MiB", name, maxScriptBytes>>20)
	}
	return translate.ReadScript(name, string(text))
}
