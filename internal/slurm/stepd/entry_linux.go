package stepd

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
)

// linkedCommands lead to Program from a job's PATH, as links or through controlStub.
var linkedCommands = []string{"sbatch", "salloc", "scancel", "scontrol", "squeue", "sacct", "sinfo", "sacctmgr", "sshare"}

func init() {
	switch {
	case len(os.Args) > 1 && os.Args[0] == Program:
		exit("slurmstepd", runProgram(os.Args[1], os.Args[2:]))
	case len(os.Args) > 0 && slices.Contains(linkedCommands, path.Base(os.Args[0])) && inJob():
		name := path.Base(os.Args[0])
		if err := preferSitesProgram(name); err != nil {
			exit(name, err)
		}
		job, err := readDefaults() // a script may have put a child's ID in SLURM_JOB_ID
		if err != nil {
			job = parseEnviron(os.Environ())
		}
		handled, err := runLocally(name, os.Args[1:], job)
		if handled { // otherwise the whole binary starts, and uses the job's socket
			exit(name, err)
		}
	}
}

func inJob() bool {
	self, _ := os.Executable()
	return self == Program
}

func runProgram(name string, args []string) error {
	switch {
	case name == "supervise":
		return supervise()
	case name == "interactive":
		return runInteractive()
	case name == "join":
		exit("srun", joinJob())
	case name == "allocation":
		return holdAllocation()
	case name == "task" && len(args) > 0:
		return becomeTask(args, parseEnviron(os.Environ()))
	case name == "step" && len(args) > 0:
		exit("srun", runStep(args[0], args[1:]))
	case name == "tasks":
		return runRemoteTasks()
	case name == "signal" && len(args) == 2:
		return signalFromOutside(args[0], args[1])
	case name == "signal-step" && len(args) == 2:
		return signalStep(args[0], number(args[1]))
	case name == "requeue":
		return requeue()
	}
	return fmt.Errorf("%s is not for use by scripts", Program)
}

// exitCode ends a program without a message.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprint("exit code ", int(c)) }

// refusal also fails the job, which might otherwise go on and succeed without this work.
type refusal struct{ error }

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// errorCode is the exit code after an error. The caller of srun can choose another.
var errorCode = 1

func exit(program string, err error) { os.Exit(reportError(program, err)) }

// reportError returns the exit code for an error, which may be nil.
func reportError(program string, err error) int {
	if code, silent := errors.AsType[exitCode](err); silent || err == nil {
		return int(code)
	}
	message := fmt.Sprintf("%s: error: %v", program, err)
	if _, refused := errors.AsType[refusal](err); refused {
		FailJob(message)
	}
	fmt.Fprintln(os.Stderr, message)
	return errorCode
}
