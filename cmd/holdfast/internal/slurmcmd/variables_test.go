package slurmcmd

import (
	"fmt"
	"strings"
	"testing"
)

func TestCancelVariablesAreDefaults(t *testing.T) {
	for _, c := range []struct{ variable, value, args, want string }{
		{"SCANCEL_STATE", "PENDING", "-n fit", "[--name=fit SCANCEL_STATE: --state=PENDING]"},
		{"SCANCEL_STATE", "PENDING", "-t R", "[--state=R]"},
		{"SCANCEL_STATE", "", "12", "[]"},
		{"SCANCEL_USER", "bob", "--me", "[--me]"},
		{"SCANCEL_QOS", "low", "", "[SCANCEL_QOS: --qos=low]"},
		{"SCANCEL_BATCH", "T", "", "[SCANCEL_BATCH: --batch=T]"},
		{"SCANCEL_FULL", "false", "", "[]"},
	} {
		in := called(t, scancel(), c.args, map[string]string{c.variable: c.value})
		in.followCancelVariables()
		if got := fmt.Sprint(in.given); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestListingsNameTheVariablesThatTheyIgnore(t *testing.T) {
	for _, c := range []struct {
		command               command
		variable, value, args string
		warns                 bool
	}{
		{squeue(), "SQUEUE_STATES", "R", "", true},
		{squeue(), "SQUEUE_STATES", "R", "-t all", false},
		{squeue(), "SQUEUE_USERS", "bob", "--me", false},
		{squeue(), "SQUEUE_QOS", "low", "", true},
		{sacct(), "SQUEUE_STATES", "R", "", false},
		{sacct(), "SLURM_TIME_FORMAT", "%s", "", true},
		{squeue(), "SLURM_TIME_FORMAT", "standard", "", false},
		{sinfo(), "SINFO_PARTITION", "gpu", "", true},
	} {
		in := called(t, c.command, c.args, map[string]string{c.variable: c.value})
		printed := strings.Join(in.ignoredVariables(), "\n")
		if strings.Contains(printed, c.variable) != c.warns {
			t.Errorf("%s %s with %s: %q", in.name(), c.args, c.variable, printed)
		}
	}
}
