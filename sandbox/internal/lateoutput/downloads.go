package lateoutput

import (
	"fmt"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

// A download that waits for its response is idle, and has not yet opened its file. Only its command
// line tells it from a worker that waits for its queue.

// maxCommandLineBytes bounds the work for one process.
const maxCommandLineBytes = 64 << 10

var (
	shells = []string{"sh", "bash", "dash", "ash", "ksh", "zsh"}
	// sourceExtensions are those of files that a process runs or is configured by. An output may hold them, if it is a mount.
	sourceExtensions = []string{".py", ".js", ".mjs", ".ts", ".rb", ".pl", ".php", ".R", ".jl", ".sh", ".jar", ".conf", ".ini", ".toml", ".yaml", ".yml"}
	// outputOption matches an option for the file to write, a space, and its value. That of -O must
	// look like a file or a URL, because Celery has "-O fair".
	outputOption = regexp.MustCompile(`^(-[a-zA-Z]*o |--output[a-z-]* |(-[a-zA-Z]*O|--remote-name) .*[./])`)
)

// awaitedOutput returns an output that depends on one of a process's TCP connections, or "". That is one which
// it names, or an ancestor does, as git clone does, or a reader of its standard streams, as in "curl URL | tar -xC out".
func (r Remains) awaitedOutput(p process, all map[int]process) string {
	if !p.hasSocket(tcpConnections) {
		return ""
	}
	for _, member := range jobOf(p, all) {
		args := commandLine(member.pid)
		// A subshell has the arguments of its whole script.
		if len(args) == 0 || member.pid != p.pid && slices.Contains(shells, path.Base(args[0])) {
			continue
		}
		dir, _ := os.Readlink(fmt.Sprintf("/proc/%d/cwd", member.pid)) // it may have exited
		if output := r.namedOutput(args[1:], dir); output != "" {
			return output
		}
	}
	return ""
}

// jobOf returns a process, its ancestors, and the processes that follow any of them in a pipeline.
func jobOf(p process, all map[int]process) []process {
	job := []process{p}
	for range len(all) { // reused IDs could form a cycle
		parent, found := all[job[len(job)-1].parent]
		if !found {
			break
		}
		job = append(job, parent)
	}
	for _, reader := range oldestFirst(all) {
		feeds := func(writer process) bool {
			return writer.olderThan(reader) && slices.ContainsFunc(reader.reads, func(pipe string) bool { return slices.Contains(writer.streamPipes, pipe) })
		}
		if slices.ContainsFunc(job, feeds) {
			job = append(job, reader)
		}
	}
	return job
}

func commandLine(pid int) []string {
	file, err := os.Open(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return nil // it has exited
	}
	defer file.Close()
	line, _ := io.ReadAll(io.LimitReader(file, maxCommandLineBytes))
	return strings.FieldsFunc(string(line), func(r rune) bool { return r == 0 })
}

// namedOutput returns the first output among the arguments of a process that works in dir, or "". It does
// not look at the files, which may be on a mount that hangs.
func (r Remains) namedOutput(args []string, dir string) string {
	anyWordMatches := r.isOutput(path.Join(dir, "\x00"))
	for i := range args {
		option, value := optionAt(args, i)
		file := path.Clean(value)
		if !path.IsAbs(value) {
			file = path.Join(dir, value)
		}
		if value == "" || !r.isOutput(file) {
			continue
		}
		mayBeNoResult := anyWordMatches && !path.IsAbs(value) || slices.Contains(sourceExtensions, path.Ext(value))
		if !mayBeNoResult || outputOption.MatchString(option+" "+value) {
			return file
		}
	}
	return ""
}

// optionAt returns the value in an argument, and the option that it may belong to. It knows "-o f", "-of" and "--output=f".
func optionAt(args []string, i int) (option, value string) {
	arg := args[i]
	name, value, assigns := strings.Cut(arg, "=")
	switch {
	case assigns && !strings.Contains(name, "/"):
		return name, value
	case strings.HasPrefix(arg, "-") && strings.ContainsAny(arg, "./") && !strings.HasPrefix(arg, "--"):
		return arg[:2], arg[2:]
	case strings.HasPrefix(arg, "-"):
		return arg, ""
	case i > 0:
		return args[i-1], arg
	}
	return "", arg
}
