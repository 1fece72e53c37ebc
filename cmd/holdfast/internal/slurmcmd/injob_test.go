package slurmcmd

import (
	"errors"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

func TestWhichErrorsFailTheJob(t *testing.T) {
	self := &stepd.Self{Variables: map[string]string{"HOLDFAST_JOB_ID": "j7", "HOLDFAST_TASK_ID": "t9"}}
	answer := func(code string) error {
		return &client.CallError{Err: &client.Problem{Type: client.ProblemPrefix + code}}
	}
	unsupported, closed := errors.New("not supported"), &client.CallError{Err: errNoSocket}
	for _, c := range []struct {
		command                  command
		args                     string
		err                      error
		parent, submitted, fails bool
	}{
		{command: sbatch(), args: "-N2", err: unsupported, fails: true},
		{command: sbatch(), args: "-N2 --test-only", err: unsupported},
		{command: sbatch(), err: answer(client.CodeInvalid), fails: true},
		{command: sbatch(), err: answer(client.CodeConflict)},
		{command: sbatch(), err: closed, fails: true},
		{command: sbatch(), args: "--wait", err: errors.New("the child has failed"), submitted: true},
		{command: scontrol(), args: "update JobId=7 TimeLimit=5", err: closed},
		{command: scontrol(), args: "update NumCPUs=2 JobId=1000000009", err: translate.ErrUnsupportedUpdate},
		{command: scontrol(), args: "update JobId=8 TimeLimit=5", err: closed, fails: true},
		{command: scontrol(), args: "update JobId=8 NumCPUs=2", err: translate.ErrUnsupportedUpdate, fails: true},
		{command: scontrol(), args: "update JobId=8 Nice=1", err: errFinished},
		{command: squeue(), args: "-j 8", err: closed},
		{command: squeue(), args: "-j 8", err: closed, parent: true},
		{command: squeue(), args: "-j 7", err: closed, parent: true},
		{command: squeue(), args: "--me", err: closed, parent: true},
		{command: squeue(), args: "--me", err: answer(client.CodeUnauthenticated), parent: true, fails: true},
		{command: squeue(), args: "-j 8", err: errUnknownJob, parent: true},
		{command: squeue(), args: "-j 8", err: unsupported, parent: true, fails: true},
		{command: squeue(), args: "-j 1000000009", err: unsupported, parent: true},
		{command: sacct(), args: "-j 8", err: answer(client.CodeUnauthenticated), parent: true, fails: true},
		{command: sacct(), args: "-j 8", err: answer(client.CodeUnauthenticated)},
		{command: sacct(), args: "-j 8", err: unsupported, parent: true, fails: true},
		{command: squeue(), args: "-j 8", err: unsupported},
		{command: sacct(), args: "-j 8", err: closed, parent: true},
		{command: sacct(), args: "-n -j 7", err: closed, parent: true},
		{command: sacct(), args: "-n -j 7,8", err: closed, parent: true},
	} {
		given, words, err := translate.NewParser(c.command.options).Parse(strings.Fields(c.args), c.command.mixed)
		if err != nil {
			t.Fatal(err)
		}
		in := &invocation{command: c.command, given: given, words: words, self: self, submitted: c.submitted}
		if got := in.failsJob(c.err, !errors.Is(c.err, errNoSocket), func() bool { return c.parent }); got != c.fails {
			t.Errorf("%s %s after %q, parent %t: got %t", in.name(), c.args, c.err, c.parent, got)
		}
	}
}
