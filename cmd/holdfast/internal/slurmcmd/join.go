package slurmcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

// allocationVariable is set in the shell of salloc, to its job's ID and task, as in 12:t40.
// SLURM_JOB_ID alone joins no job, since it may be left over from another cluster.
const allocationVariable = "HOLDFAST_ALLOCATION"

// jobToJoin returns "" if srun is to submit a job. task is set if the job must have it.
func (in *invocation) jobToJoin() (id, task string, err error) {
	if in.given.Has("jobid") {
		if id = in.given.Value("jobid"); id == "" {
			return "", "", errors.New("--jobid is empty")
		}
		return id, "", nil
	}
	allocation, _ := in.Env(allocationVariable)
	id, task, _ = strings.Cut(allocation, ":")
	switch current, _ := in.Env("SLURM_JOB_ID"); {
	case id == "" || current == "": // unsetting it is how one leaves an allocation
		return "", "", nil
	case current != id:
		return "", "", fmt.Errorf("SLURM_JOB_ID is not that of salloc's job, %s: pass --jobid, or unset it for a new job", id)
	}
	return id, task, nil
}

// join runs a step in a job that is already running.
func (in *invocation) join(ctx context.Context, id, task string) error {
	ref, err := translate.ParseRef(id)
	if err != nil {
		return err
	}
	caller := &translate.Caller{Options: in.given, Command: in.words, Environ: os.Environ(), Umask: in.umask(), Limits: stepd.InheritedLimits()}
	if caller.Dir, err = resolveDir("."); err != nil {
		return err
	}
	step, err := caller.Step()
	if err != nil {
		return err
	}
	var req client.ExecRequest
	if req.Command, req.Env, err = stepd.JoinCommand(step); err != nil {
		return err
	}
	if err := in.connect(); err != nil {
		return err
	}
	row, err := in.rowToJoin(ctx, ref)
	if err != nil {
		return err
	}
	if task != "" && task != row.Task.ID {
		return fmt.Errorf("job %s is not that of salloc: your connection settings have changed since", id)
	}
	result, err := in.execAttached(ctx, row.Task.ID, req, func() {})
	if err != nil {
		return err
	}
	if in.endedWithJob(ctx, row, result) {
		result.Message = fmt.Sprintf("job %s has ended during the step", row.ID())
	}
	if result.Message != "" {
		in.warn("%s", result.Message)
	}
	return cli.Silently(result.ExitCode)
}

// endedWithJob reports whether the run that a step had joined has ended with it.
// A step is lost with its job's sandbox, a moment before the servers learn of that.
func (in *invocation) endedWithJob(ctx context.Context, joined *translate.Row, result *client.ExecResult) (ended bool) {
	if result.Reason == "exit" && result.ExitCode <= cli.ExitSignal {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, verdictTimeout)
	defer cancel()
	stillRuns := func(r translate.Row) bool {
		return r.State == translate.Running && r.Task.ID == joined.Task.ID && r.Task.Attempt == joined.Task.Attempt
	}
	_ = startPace.Until(ctx, func() error { // without a verdict, the step's own message stands
		rows, err := in.rowsOf(ctx, translate.Ref{Job: joined.Number()})
		ended = err == nil && !slices.ContainsFunc(rows, stillRuns)
		if !ended && result.Reason == "lost" {
			return errors.New("it may be ending")
		}
		return nil
	})
	return ended
}

const errExpired slurmError = "has expired"

// rowToJoin returns the one running job or element that ref names.
func (in *invocation) rowToJoin(ctx context.Context, ref translate.Ref) (*translate.Row, error) {
	rows, err := in.rowsOf(ctx, ref)
	if err != nil {
		return nil, err
	}
	job := rows[0].Job
	waits := slices.ContainsFunc(rows, func(r translate.Row) bool { return r.State == translate.Pending })
	rows = slices.DeleteFunc(rows, func(r translate.Row) bool { return r.State != translate.Running })
	namesLast := job.LastIndex != nil && ref.IsWholeJob() // as in Slurm, and in squeue's %A
	last := slices.IndexFunc(rows, func(r translate.Row) bool { return r.HasArrayID() })
	switch {
	case !job.Mine:
		return nil, fmt.Errorf("%s: only its owner can start a step in job %d", "Access/permission denied", ref.Job)
	case job.Spec.Slurm == nil:
		return nil, fmt.Errorf("job %d was submitted with holdfast 0.11.0, or below feature level 12: use holdfast exec", ref.Job)
	case len(rows) == 0 && waits:
		return nil, fmt.Errorf("job %d is pending execution: try again once it runs", ref.Job)
	case len(rows) == 0:
		return nil, fmt.Errorf("job %d %w: it no longer runs", ref.Job, errExpired)
	case namesLast && last < 0:
		return nil, fmt.Errorf("job %d stands for its last element, %[1]d_%d, which does not run: name another, as in --jobid %s", ref.Job, *job.LastIndex, rows[0].ID())
	case namesLast:
		return &rows[last], nil
	case len(rows) > 1:
		return nil, fmt.Errorf("job %d has %d running elements: name one, as in --jobid %s", ref.Job, len(rows), rows[0].ID())
	}
	return &rows[0], nil
}
