package supervisor

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
)

// maxScriptBytes bounds what srun reads of its caller's script, which takes the job's memory.
const maxScriptBytes = 256 << 10

// mayWatchChild reports whether a process may use the ID of its child, as kill -STOP and ps do.
func mayWatchChild(pid int) bool {
	program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)) // an unknown one may
	switch path.Base(program) {
	case "xargs", "time", "timeout":
		return false
	case "sh", "bash", "dash", "ksh", "zsh":
		script, known := shellScript(pid)
		return !known || NamesChild(script) || slices.ContainsFunc(shellHelpers(pid, script), NamesChild)
	}
	return true
}

// shellScript returns the commands with which a shell was started.
func shellScript(pid int) (script string, known bool) {
	words, _ := procList(pid, "cmdline") // it has no operand then
	for i := 1; i < len(words); i++ {
		word := words[i]
		switch {
		case strings.HasPrefix(word, "--"):
		case !strings.HasPrefix(word, "-"):
			variables, _ := procList(pid, "environ") // they have the directory in which it started
			return readScript(word, parseEnviron(variables)["PWD"])
		case strings.Contains(word, "c"):
			return strings.Join(words[i+1:], " "), true
		case strings.Contains(word, "s"):
			return "", false
		case strings.HasSuffix(word, "o"): // as in -eo pipefail
			i++
		}
	}
	return "", false
}

// shellHelpers returns the functions that a shell has inherited, and the files that its script sources.
// It misses a file whose name the script computes.
func shellHelpers(pid int, script string) (helpers []string) {
	variables, _ := procList(pid, "environ") // the shell may have ended
	env := parseEnviron(variables)
	for name, value := range env {
		if strings.HasPrefix(name, "BASH_FUNC_") {
			helpers = append(helpers, value)
		}
	}
	plain := strings.NewReplacer(`"`, "", "'", "", ";", " ; ", "\n", " ; ", " ~/", " $HOME/").Replace(script)
	previous := ""
	for word := range strings.FieldsSeq(plain) {
		if previous == "source" || previous == "." {
			name := os.Expand(word, func(variable string) string { return env[variable] })
			text, found := readScript(name, env["PWD"])
			if !found {
				text, _ = readScript(name, fmt.Sprintf("/proc/%d/cwd", pid))
			}
			helpers = append(helpers, text)
		}
		previous = word
	}
	return helpers
}

func readScript(name, dir string) (script string, known bool) {
	if !path.IsAbs(name) {
		name = dir + "/" + name
	}
	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxScriptBytes {
		return "", false
	}
	text, err := os.ReadFile(name)
	return string(text), err == nil
}

// reopensOutput reports whether a command names one of its own output streams as a file.
func reopensOutput(command []string) bool {
	return slices.ContainsFunc(command, func(word string) bool {
		return strings.Contains(word, "/dev/stdout") || strings.Contains(word, "/dev/stderr")
	})
}
