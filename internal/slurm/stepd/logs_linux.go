package stepd

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"strings"
)

// fileName fills in a pattern for the job or step that has these variables.
func (e environ) fileName(pattern string) string {
	id := e["SLURM_JOB_ID"]
	return ExpandName(pattern, map[byte]string{
		'A': cmp.Or(e["SLURM_ARRAY_JOB_ID"], id), 'a': cmp.Or(e["SLURM_ARRAY_TASK_ID"], "4294967294"),
		'j': id, 'J': strings.TrimSuffix(id+"."+e["SLURM_STEP_ID"], "."), 's': cmp.Or(e["SLURM_STEP_ID"], "batch"),
		'n': cmp.Or(e["SLURM_NODEID"], "0"), 't': cmp.Or(e["SLURM_PROCID"], "0"), 'N': e["SLURMD_NODENAME"], 'u': e["SLURM_JOB_USER"], 'x': e["SLURM_JOB_NAME"],
	})
}

// logPath returns that of the job's output, given the directory in which it started.
func (e environ) logPath(dir string) string {
	log := e.fileName(e["SLURM_JOB_STDOUT"])
	if path.IsAbs(log) {
		return log
	}
	return dir + "/" + log
}

// hasSymbol reports whether a pattern has a symbol with one of some letters.
func hasSymbol(pattern, letters string) bool {
	values := map[byte]string{}
	for _, letter := range []byte(letters) {
		values[letter] = "\x00"
	}
	return strings.Contains(ExpandName(pattern, values), "\x00")
}

// isNamedForNode reports whether a task's own node opens a file. As in Slurm, srun opens the others.
func isNamedForNode(pattern string) bool { return hasSymbol(pattern, "tnN") }

// staysOnNode reports whether a stream need not pass through srun.
func staysOnNode(pattern string) bool { return pattern == os.DevNull || isNamedForNode(pattern) }

// streams are the patterns of a command's files. An empty one leaves the stream as it is.
type streams struct {
	input, output, errors, mode string
	// relayed is for a node other than srun's, where the standard files stand for those that srun opens.
	relayed bool
}

func (e environ) jobStreams() streams {
	return streams{input: e["SLURM_JOB_STDIN"], output: e["SLURM_JOB_STDOUT"], errors: e["SLURM_JOB_STDERR"], mode: e["SLURM_OPEN_MODE"]}
}

func (s streams) appends() bool { return strings.HasPrefix(s.mode, "a") }

// opens reports whether this process opens a file for one of the patterns.
func (s streams) opens(pattern string) bool {
	return pattern != "" && (!s.relayed || staysOnNode(pattern))
}

// open returns a command's three standard files. Errors follow the output. After a failure, the last is still the place to report it.
func (s streams) open(env environ) (files [3]*os.File, err error) {
	standard := [3]*os.File{os.Stdin, os.Stdout, os.Stderr}
	files = standard
	for i, pattern := range []string{s.output, s.errors} {
		if pattern == "" {
			continue
		}
		log := standard[1+i]
		if s.opens(pattern) {
			if log, err = s.createLog(env.fileName(pattern)); err != nil {
				return files, err
			}
		}
		files[1+i], files[2] = log, log
	}
	if s.opens(s.input) {
		files[0], err = os.Open(env.fileName(s.input))
	}
	return files, err
}

func (s streams) createLog(name string) (*os.File, error) {
	if dir, _ := path.Split(name); dir != "" {
		if err := os.MkdirAll(dir, 0o777); err != nil {
			return nil, err
		}
	}
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if !s.appends() {
		flags |= os.O_TRUNC
	}
	return os.OpenFile(name, flags, 0o666)
}

// keepOldLog renames a log that another job with this ID has left, on Slurm or on an earlier cluster.
func keepOldLog(pattern string, env environ) error {
	unique := hasSymbol(pattern, "jJ") || hasSymbol(pattern, "A") && (hasSymbol(pattern, "a") || !env.has("SLURM_ARRAY_TASK_ID"))
	name := env.fileName(pattern)
	if info, err := os.Stat(name); !unique || err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return nil
	}
	for n := 1; ; n++ {
		backup := fmt.Sprintf("%s.~%d~", name, n)
		if _, err := os.Lstat(backup); err != nil {
			return os.Rename(name, backup)
		}
	}
}
