package stepd

import (
	"fmt"
	"os"
	"strconv"
	"syscall"
)

// Nothing in a job can raise a hard limit on addresses. Under one that is too low for Program, a stub has the
// supervisor start a stand-in, which lacks the limit.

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
