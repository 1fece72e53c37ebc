package stepd

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
)

const (
	scriptFile   = Dir + "/slurm_script"
	settingsFile = Dir + "/settings"
	// argumentsFile is what an interactive job has instead of a script.
	argumentsFile = Dir + "/arguments"
	// environFile has the submitter's variables, for the commands that are started from outside.
	environFile = Dir + "/environment"
	// sessionEnvironFile has the variables of an interactive job's own srun, which /proc does not show.
	sessionEnvironFile = Dir + "/session"
	// pidsFile names the supervisor and the script. Clients wait until it is not empty.
	pidsFile   = Dir + "/pids"
	turnPrefix = Dir + "/turn."
	// rshLink stands for gang.RshProgram in a job on several nodes.
	rshLink = Dir + "/holdfast-rsh"
)

// srunStub waits for a step's turn, in less memory than a Go process needs. The supervisor reads its
// arguments and variables in /proc. With -p, the shell ignores the user's functions and BASH_ENV.
// It prints the lines that come before its grant, which begins with an empty one.
const srunStub = `#!/bin/bash -p
unset TMOUT
` + liftAddressLimit + standInFunction + `[[ "$1 $2" != "--mpi list" ]] || set -- --mpi=list
case $1 in -V | --version | -h | --help | --mpi=list)
  [[ -n $cramped ]] || exec -a srun ` + Program + ` "$1"
  stand_in srun "$1"
  exit
esac
if [[ -n $cramped ]]; then
  error="srun: error: cannot start under a 'ulimit -v' below ` + leastAddressKiB + `: write 'ulimit -Sv', which also limits the tasks"
  [[ -n $` + joinedVariable + ` ]] || echo "refused $error" >` + controlPipe + `
  echo "$error" >&2
  exit 1
fi
turn=` + turnPrefix + `$$
[[ -p $turn ]] || /usr/bin/mkfifo -m 600 $turn
[[ -p $turn ]] && exec {fd}<>$turn && echo "step $$" >` + controlPipe + ` &&
  while read -ru $fd && [[ $REPLY ]]; do echo "$REPLY" >&2 || :; done || fd=none
kept="${lifted:+` + addressLimitVariable + `=$lifted}${` + joinedVariable + `:+ ` + joinedVariable + `=1}"
[[ -z $kept ]] || exec /usr/bin/env -i $kept ` + Program + ` step $fd "$@"
exec -c ` + Program + ` step $fd "$@"
`

// controlStub is scontrol and scancel, with which a job acts on itself. They outlive the signal that may follow.
const controlStub = "#!/bin/bash -p\nunset TMOUT\n" + liftAddressLimit + standInFunction + `[[ -n $cramped ]] || exec -a "$0" ` + Program + ` "$@"
[[ " $* " == *" show "* ]] || trap '' TERM
stand_in "$0" "$@"
`

// shellFunctions are what scancel and scontrol call, so that they need not know which supervisor a job has.
const shellFunctions = `send() { ` + Program + ` signal "$@"; }
requeue() { ` + Program + ` requeue; }
`

// fillDir returns the control pipe.
func fillDir(p *Payload) (*os.File, error) {
	settings, _ := json.Marshal(p.Settings) // it has only plain values
	files := map[string]string{settingsFile: string(settings), Dir + "/common": shellFunctions, Srun: srunStub}
	files[Dir+"/bin/scontrol"], files[Dir+"/bin/scancel"] = controlStub, controlStub
	files[environFile] = strings.Join(p.Environ, "\x00")
	if p.Interactive {
		files[argumentsFile] = strings.Join(p.Arguments, "\x00")
	} else {
		files[scriptFile] = p.Script
	}
	err := errors.Join(os.Mkdir(Dir+"/bin", 0o700), os.Mkdir(tasksDir, 0o700), syscall.Mkfifo(controlPipe, 0o600))
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(name, []byte(text), 0o700))
	}
	for _, name := range linkedCommands {
		if link := Dir + "/bin/" + name; files[link] == "" {
			err = errors.Join(err, os.Symlink(Program, link))
		}
	}
	if err != nil {
		return nil, err
	}
	return os.OpenFile(controlPipe, os.O_RDWR, 0)
}

func readSettings() (s Settings, err error) {
	text, err := os.ReadFile(settingsFile)
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	return s, err
}

func readPIDs() (supervisor, script int, err error) {
	text, err := os.ReadFile(pidsFile)
	if err == nil {
		_, err = fmt.Sscan(string(text), &supervisor, &script)
	}
	return supervisor, script, err
}

// tell sends the supervisor a request. It is short enough for a pipe to keep it in one piece.
func tell(verb string, argument any) error {
	pipe, err := os.OpenFile(controlPipe, os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("the job is ending: %w", err)
	}
	defer pipe.Close()
	_, err = fmt.Fprintf(pipe, "%s %.500s\n", verb, strings.ReplaceAll(fmt.Sprint(argument), "\n", " "))
	return err
}
