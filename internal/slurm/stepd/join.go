package stepd

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// joinVariable carries the Payload of a step that is started from outside its job. The arguments of a command are not private.
	joinVariable = "HOLDFAST_JOIN"
	// maxJoinBytes stays below Linux's limit on one variable.
	maxJoinBytes = 120 << 10

	// joinedVariable marks the processes of such a step. Its prefix lets it pass any --export, but not reach a job that the step submits.
	joinedVariable = "SLURM_STEP_JOINED"

	// AllocationHeartbeat is how often salloc writes an empty line to AllocationCommand.
	AllocationHeartbeat = 30 * time.Second
	// allocationTimeout ends the job of an salloc that has fallen silent, even if its connection looks alive.
	// A longer tolerance of the job extends it.
	allocationTimeout = 5 * time.Minute
)

// AllocationCommand keeps an interactive job running for salloc. It prints the variables for salloc's
// shell as a list in JSON, and then reads the exit code with which the job is to end.
var AllocationCommand = whenStarted("allocation")

// JoinCommand returns the command that runs srun in a job, and its variables. The Arguments
// are srun's, and Environ is added to the job's. Its PWD is the step's directory.
func JoinCommand(p *Payload) (command []string, env map[string]string, err error) {
	packed := base64.StdEncoding.EncodeToString(p.Pack())
	if len(packed) > maxJoinBytes {
		return nil, nil, fmt.Errorf("the command and your environment take %d KiB when packed (max %d): move data into files", len(packed)>>10, maxJoinBytes>>10)
	}
	return whenStarted("join"), map[string]string{joinVariable: packed}, nil
}

// JoinedCommand returns the call of srun that a result of JoinCommand makes, or nil for any other command.
func JoinedCommand(command []string, env map[string]string) []string {
	if !slices.Equal(command, whenStarted("join")) {
		return nil
	}
	packed := base64.NewDecoder(base64.StdEncoding, strings.NewReader(env[joinVariable]))
	return append([]string{"srun"}, CommandOf(packed)...)
}

// whenStarted runs one of Program's verbs once the supervisor is ready. Servers recognize the command by its
// exact text, in JoinedCommand, so that must stay as the clients and servers of 0.14.0 have it.
func whenStarted(verb string) []string {
	return []string{"/bin/sh", "-c", "until [ -s " + Dir + "/pids ]; do sleep 0.02; done; [ -e " + Dir + "/record ] && exec " + Program + " " + verb +
		`; echo "error: the job's node runs holdfast 0.12.0: ask an admin to upgrade it" >&2; exit 1`}
}
