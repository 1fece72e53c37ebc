package supervisor

import (
	"fmt"
	"os"
	"path"
	"strconv"
	"strings"
	"syscall"
)

// Nothing in a job can raise a hard limit on addresses. Under one that is too low for Program, a stub has the
// supervisor start a stand-in, which lacks the limit. That of srun prints the commands with which the stub becomes the task.

const standInPrefix = Dir + "/standin."

// standInFunction defines "stand_in NAME ARGUMENT...", which runs Program under that name, without input.
const standInFunction = `stand_in() {
  local PATH=/usr/bin:/bin base=` + standInPrefix + `$$ name=$1 ended code=1
  shift
  rm -f $base.ended
  mkfifo -m 600 $base.ended && exec {ended}<>$base.ended &&
    echo "exec >$base.out 2>$base.err && cd -P /proc/$$/cwd && umask $(umask) && exec -a ${name@Q} ` + Program + ` ${*@Q}" >$base &&
    echo "standin $$" >` + controlPipe + ` && read -ru $ended code && [[ -e $base.err ]] ||
    echo "refused ${0##*/}: error: cannot start under 'ulimit -v': write 'ulimit -Sv'" >` + controlPipe + `
  cat $base.err >&2
  cat $base.out || code=1
  rm -f $base $base.*
  return $code
}
`

// labelledTask is runLabelled for a shell. It polls, because wait loses the exit code if a signal arrives as the task ends.
const labelledTask = `{
  signals='HUP INT QUIT ABRT USR1 USR2 ALRM TERM URG XCPU'
  exec {lines}> >(trap '' $signals && exec /bin/sed -u 's/^/0: /')
  labeller=$!
  [[ -t 0 ]] || set -m
  for name in $signals; do trap "kill -s $name -- -\$! || kill -s $name \$!" $name; done
  (%s) <&0 >&$lines {lines}>&- &
  set +m
  exec {lines}>&- 2>/dev/null
  true >` + tasksDir + `$!
  echo "relay $! $$" >` + controlPipe + `
  while kill -0 $!; do /bin/sleep 0.1; done
  trap '' $signals
  wait $!
  code=$?
  echo "relayed $!" >` + controlPipe + `
  wait $labeller
  exit $((code ? code : $?))
}`

// startStandIn answers a stub with the exit code of its stand-in.
func (s *supervisor) startStandIn(stub int) {
	script := standInPrefix + strconv.Itoa(stub)
	ended, err := os.OpenFile(script+".ended", os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		s.dropStep(stub, err)
		return
	}
	pid, err := startAs(stub, []string{"/bin/bash", "-p", script})
	if err != nil {
		ended.Close()
		s.dropStep(stub, err)
		return
	}
	go func() {
		defer ended.Close()
		fmt.Fprintln(ended, awaitChild(pid)) // it fails only if the stub has been killed
	}()
}

// startAs starts a command with the variables of another process.
func startAs(other int, command []string) (pid int, err error) {
	variables, err := procList(other, "environ")
	if err != nil {
		return 0, err
	}
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return 0, err
	}
	defer null.Close()
	return startTask(command, parseEnviron(variables), [3]*os.File{null, null, null}, false)
}

// planStep is the stand-in of srun. It takes the stub's process, the descriptor of its grant, and its soft limit in bytes.
func planStep(stub int, descriptor, limit string, words []string) error {
	pipe, err := os.Open(fmt.Sprintf("/proc/%d/fd/%s", stub, descriptor))
	if err != nil {
		return refusal{err}
	}
	s, env, err := readStep(pipe, words)
	if err != nil {
		return err
	}
	if s.stays || s.strict {
		return refuse("cannot copy the output of tasks under a 'ulimit -v' below %s: write 'ulimit -Sv', which also limits them", leastAddressKiB)
	}
	commands := s.streams(env).redirections(env)
	if err := s.enter(env); err != nil {
		return err
	}
	if s.given["chdir"] != "" {
		commands = append(commands, "cd "+quote(env["PWD"]))
	}
	env["SLURM_TASK_PID"] = strconv.Itoa(stub)
	task := shellExec(limitAddresses(s.command, env["PATH"], limit), env)
	if s.given.has("label") {
		task = fmt.Sprintf(labelledTask, task)
	} else {
		recordTask(stub)
	}
	if _, err := fmt.Println(strings.Join(append(commands, task), " && ")); err != nil {
		return refusal{err}
	}
	return nil
}

// redirections returns the commands of a shell that do what open does.
func (s streams) redirections(env environ) (commands []string) {
	for i, pattern := range []string{s.output, s.errors} {
		if pattern == "" {
			continue
		}
		name := env.fileName(pattern)
		commands = append(commands, "/bin/mkdir -p -- "+quote(path.Dir(name)))
		if !s.appends() {
			commands = append(commands, ": >"+quote(name))
		}
		commands = append(commands, fmt.Sprintf("exec %d>>%s 2>&%[1]d", 1+i, quote(name)))
	}
	if s.input != "" {
		commands = append(commands, "exec <"+quote(env.fileName(s.input)))
	}
	return commands
}

// shellExec returns the commands with which a shell becomes a program that has only some variables. env renames
// each: a shell cannot set a name such as BASH_FUNC_module%%, and the node's other users could see an argument.
func shellExec(command []string, env environ) string {
	escape := strings.NewReplacer(`\`, `\\`, `'`, `\'`)
	exports, assignments := []string{"export"}, []string{"-i", "--"}
	for name, value := range env {
		carrier := "HOLDFAST_" + strconv.Itoa(len(exports))
		exports = append(exports, carrier+"="+quote(value))
		assignments = append(assignments, "'"+escape.Replace(name)+"='${"+carrier+"}")
	}
	words := append(exports, "&& exec /usr/bin/env -S", quote(strings.Join(assignments, " ")))
	for _, word := range command {
		words = append(words, quote(word))
	}
	return strings.Join(words, " ")
}

func quote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }
