// Package slurmjob runs the attempts of Slurm jobs under the node's own supervisor, and is the
// node's end of the lines that they exchange. See package stepd.
//
// Each attempt has one goroutine, which writes to the supervisor and ends with the attempt.
// Another stores its steps, and may outlive it.
package slurmjob

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"holdfast/fsm"
	"holdfast/internal/slurm/stepd"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/work/sessions"
	"holdfast/sandbox"
)

// supervisorBytes are added to a job's memory limit, so that its script has all that it asked for.
const supervisorBytes = 3 << 20

// srunBytes are added for each CPU, since each can have a step whose srun copies its output.
const srunBytes = 2 << 20

// relayBytes are added for each other node of a job, whose streams pass through srun.
const relayBytes = 512 << 10

// stored is what the tasks of a job have in common, and so leave to it.
type stored struct {
	Payload  []byte   `cbor:"1,keyasint"`
	Env      []string `cbor:"2,keyasint,omitempty"`
	Restarts int64    `cbor:"3,keyasint,omitempty"`

	// These are for the attempt's stepd.Record.
	SubmittedAt int64  `cbor:"4,keyasint,omitempty"`
	StartedAt   int64  `cbor:"5,keyasint,omitempty"`
	Node        string `cbor:"6,keyasint,omitempty"`
	MaxParallel int    `cbor:"7,keyasint,omitempty"`
}

var fetch = attempt.DefineMethod("slurm.job", func(_ context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (stored, error) {
	ref := task.Shape.Step
	j, found := fsm.Jobs.Get(h.State, ref.Job.Key())
	if !found || task.Spec.Slurm == nil {
		return stored{}, rpc.Errorf(rpc.CodeInvalid, "task %s is not part of a Slurm job: submit it with sbatch", task.ID)
	}
	first := task.TaskView
	if gang := task.Shape.Gang; gang.Follows() {
		if first, found = h.State.Task(gang.First); !found {
			return stored{}, rpc.Errorf(rpc.CodeForbidden, "the job of task %s has ended", task.ID)
		}
	}
	spec := j.Plan.Steps[ref.Step].Template()
	job := stored{Env: spec.Env, Restarts: fsm.Restarts(h.State, first)}
	job.SubmittedAt, job.MaxParallel = j.SubmittedAt, j.Plan.Steps[ref.Step].MaxParallel
	job.StartedAt, job.Node = first.StartedAt, display.NodeName(h.State, first.Node)
	if !spec.RunsOnce() { // the supervisor would take a retry that somebody asked for to be a restore
		job.Restarts += fsm.FindJobTask(h.State, ref, task.Spec.Element.Position).Restarts
	}
	for _, part := range spec.Secrets {
		job.Payload = append(job.Payload, part.Value...)
	}
	return job, nil
})

// Hook replaces the command of a Slurm job by the supervisor, on each of its nodes. It needs the attempt's host account.
var Hook attempt.Hook = func(ctx context.Context, a *attempt.Attempt) error {
	if a.Spec.Slurm == nil {
		return nil
	}
	if a.Batch != nil {
		return &worker.SpecError{Err: errors.New("a Slurm job cannot run in batches")}
	}
	job, err := fetch.Call(ctx, a, struct{}{})
	if err != nil {
		return err
	}
	for _, variable := range job.Env {
		name, value, _ := strings.Cut(variable, "=")
		a.SetEnv(name, value)
	}
	if job.Restarts > 0 {
		a.SetEnv("SLURM_RESTART_COUNT", fmt.Sprint(job.Restarts))
	}
	groups := a.Sandbox.Account.Groups
	if at := slices.IndexFunc(groups, func(g sandbox.Group) bool { return g.ID == a.Spec.Slurm.Group }); at > 0 {
		groups[0], groups[at] = groups[at], groups[0]
	} else if a.Spec.Slurm.Group != 0 {
		return &worker.SpecError{Err: fmt.Errorf("its account has lost the group %d, in which it was submitted", a.Spec.Slurm.Group)}
	}
	a.Sandbox.SharedIPC = fsm.NamespaceName(a.Spec.Shape.Namespace)
	a.Sandbox.VolumeOnlyTmp = len(a.Spec.Inputs)+len(a.Spec.Outputs) == 0 // many sites have shared files in /work
	limits := &a.Sandbox.Limits
	limits.MemoryBytes += supervisorBytes + srunBytes*int64(limits.CPUMillis/1000) + relayBytes*int64(a.Spec.Shape.Gang.Members()-1)
	a.Sandbox.Program, a.Sandbox.Command = stepd.Program, stepd.Command
	a.Sandbox.Hostname = job.Node // a gang's network replaces it
	return connect(a, job.Payload, fixedRecord(a, &job))
}

// connect gives the supervisor its payload and its record, and answers its questions.
func connect(a *attempt.Attempt, payload []byte, record stepd.Record) error {
	input, answers, err := os.Pipe()
	if err != nil {
		return err
	}
	notes := &noteReader{log: a.Streams.Stdout, questions: make(chan string, 1), step: func([]byte) {}}
	leads := !a.Spec.Shape.Gang.Follows() // only one supervisor speaks for a job
	if leads {
		notes.step = recordSteps(a)
	}
	a.Sandbox.StdinFile, a.Streams.Stdout = input, notes
	started, closed, gone := make(chan sandbox.Instance, 1), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(gone)
		_, _ = answers.Write(payload) // writes fail only once the attempt is over
		var instance sandbox.Instance
		var questions <-chan string
		var updates <-chan struct{}
		for {
			select {
			case instance = <-started:
				questions, updates = notes.questions, a.Updates()
				sendRecord(answers, a, record)
			case <-updates:
				sendRecord(answers, a, record)
			case question := <-questions:
				if question == stepd.AskRecord {
					sendRecord(answers, a, record)
				}
				fmt.Fprintln(answers, answer(a, instance, question))
			case <-closed:
				return
			}
		}
	}()
	a.OnStart(func(instance sandbox.Instance) { started <- instance })
	a.OnFinish(func(_ context.Context, exit *worker.Exit) {
		if leads && notes.requeue.Load() && !a.Spec.RunsOnce() && exit.Reason != fsm.EndLost {
			exit.Reason, exit.Code, exit.Message = fsm.EndRequeued, 0, "it asked to be requeued"
		}
	})
	a.Defer(func() {
		close(closed)
		answers.Close()
		input.Close()
		<-gone
	})
	return nil
}

// limitReporter is a sandbox that tells which limits it has reached while it runs.
type limitReporter interface{ LimitsReached() sandbox.Result }

var _ limitReporter = (*sandbox.Sandbox)(nil)

func answer(a *attempt.Attempt, instance sandbox.Instance, question string) string {
	if question == stepd.AskStop {
		return a.StopReason().String()
	}
	if question == stepd.AskCaller {
		return strconv.FormatBool(sessions.Feature.Of(a.Host).AwaitsCaller(a.Ref()))
	}
	reporter, ok := instance.(limitReporter)
	if !ok || question != stepd.AskLimits {
		return ""
	}
	var limits []string
	reached := reporter.LimitsReached()
	if reached.TmpFull || reached.TmpTookMemory && a.Spec.DiskBytes == 0 {
		limits = append(limits, "/tmp was full: it is in memory with /dev/shm, so raise --mem, or ask for a disk with --tmp")
	} else if reached.ShmFull || reached.TmpTookMemory {
		limits = append(limits, "/dev/shm was full: raise --mem")
	}
	if disk := a.Sandbox.Volume; disk != nil && a.Spec.DiskBytes > 0 && disk.Space().Full {
		limits = append(limits, "/tmp was full: ask for more with --tmp")
	}
	if reached.MaxPIDs > 0 {
		limits = append(limits, fmt.Sprintf("the job reached the limit of %d processes and threads that its node allows one job", reached.MaxPIDs))
	} else if reached.PIDsReached {
		limits = append(limits, fmt.Sprintf("the job reached its limit of %d processes and threads, which grows with its CPUs", a.Spec.PIDs))
	}
	return strings.Join(limits, "; ")
}
