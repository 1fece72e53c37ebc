package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

func namesStep(ref translate.Ref) bool { return ref.Step != "" }

// signalSteps is scancel for some IDs of the form JOB.STEP. It checks all of them first.
func (in *invocation) signalSteps(ctx context.Context, refs []translate.Ref, filter translate.Filter, signal string) error {
	var targets []translate.Row
	var steps []string
	for _, ref := range refs {
		rows, err := in.rowsOf(ctx, ref)
		if err != nil {
			return err
		}
		if rows[0].HasOwnSupervisor() {
			return fmt.Errorf("job %d was submitted with holdfast 0.11.0, so its steps cannot be cancelled alone: name the job", ref.Job)
		}
		if _, err := strconv.ParseUint(ref.Step, 10, 31); err != nil {
			return fmt.Errorf("invalid job id %d.%.20s: want the number of a step, or --batch for the script", ref.Job, ref.Step)
		}
		if ref.IsWholeJob() && rows[0].IsArray() {
			rows = slices.DeleteFunc(rows, func(r translate.Row) bool { return !r.HasArrayID() })
		}
		for _, row := range filter.Apply(rows) {
			confirmed, err := in.confirm(&row, "step_id="+row.ID()+"."+ref.Step)
			if err != nil {
				return err
			}
			if confirmed {
				targets, steps = append(targets, row), append(steps, ref.Step)
			}
		}
	}
	var failures []error
	for i := range targets {
		failures = append(failures, in.signalStep(ctx, &targets[i], steps[i], signal))
	}
	return errors.Join(failures...)
}

func (in *invocation) signalStep(ctx context.Context, row *translate.Row, step, signal string) error {
	absent := fmt.Errorf("step %s.%s does not run: Invalid job id specified", row.ID(), step)
	if row.State != translate.Running {
		return absent
	}
	result, err := in.api.Exec(ctx, row.Task.ID, client.ExecRequest{Command: stepd.StepSignalCommand(signal, step), Timeout: controlTimeout}, nil)
	switch {
	case err != nil:
		return fmt.Errorf("step %s.%s: %w", row.ID(), step, err)
	case result.ExitCode == stepd.NoSuchStepCode:
		return absent
	case result.Reason == "timeout" || result.Stderr != "":
		return fmt.Errorf("step %s.%s has not taken the signal: %s", row.ID(), step, cmp.Or(strings.TrimSpace(result.Stderr), result.Reason))
	}
	return nil
}

// refuseStep keeps a command from acting on a whole job when it was given one of its steps.
func refuseStep(ref translate.Ref) error {
	if namesStep(ref) {
		return fmt.Errorf("this command takes a job, and %d.%.20s is a step: Invalid job id specified", ref.Job, ref.Step)
	}
	return nil
}

// noticeMissingSteps takes the rows of the jobs whose steps are listed.
func (in *invocation) noticeMissingSteps(rows []translate.Row) {
	ownOnly := in.self != nil && !hasSocket()
	if missing := translate.MissingSteps(rows); missing != "" {
		in.notice("%s", missing)
	} else if ownOnly {
		in.notice("without job_socket, a job cannot list its steps")
	}
}

// runningSteps takes the rows of jobs.
func (in *invocation) runningSteps(rows []translate.Row) []translate.Row {
	in.noticeMissingSteps(nil) // a step that runs is the last to be dropped
	return translate.RunningSteps(rows)
}

// showSteps is scontrol show step.
func (in *invocation) showSteps(ctx context.Context, ids []string) error {
	refs, err := in.refs(ids)
	if err != nil {
		return err
	}
	if err := in.connect(); err != nil {
		return err
	}
	rows, err := in.listedRows(ctx, refs, client.JobRecordFilter{Unfinished: true, SrunSteps: true})
	if err != nil {
		return err
	}
	steps := in.runningSteps(rows)
	if len(steps) == 0 && len(refs) > 0 {
		return fmt.Errorf("job step %.40s not found", ids[0])
	}
	for _, step := range steps {
		in.printEntry(step.DescribeStep())
	}
	return nil
}
