package manager

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/storage/blobs"
)

// filling plans a late step, as a submission plans the others.
type filling struct {
	*Manager
	recipe
	view  fsm.View
	owner *pipeline.Caller
	job   *fsm.Job
	index int

	plan  *fsm.JobPlan  // the job's, with the step as far as it has been planned
	step  *fsm.StepPlan // in plan
	notes []string
}

// PlanFill implements jobs.PlanFill.
func (m *Manager) PlanFill(ctx context.Context, owner *pipeline.Caller, j *fsm.Job, step int) (fsm.FillStep, error) {
	if m.Ticks != nil && share.AccountOf(ctx) == nil {
		account := m.Ticks.NewAccount(j.Plan.Namespace)
		defer account.Close()
		ctx = share.WithAccount(ctx, account)
	}
	f := &filling{Manager: m, view: m.Host.State.View(), owner: owner, job: j, index: step, plan: new(j.Plan)}
	f.plan.Steps = slices.Clone(j.Plan.Steps)
	f.step = &f.plan.Steps[step]
	f.step.Late = new(*f.step.Late)
	f.step.Late.Filled = true
	cmd := fsm.FillStep{ID: j.ID, Step: step, Round: f.step.Round(), ListedAfter: j.ListedAfter(f.view, step)}

	reuse, err := f.complete(ctx)
	if err != nil {
		p := problem.From(err)
		overQuota := p.Code() == client.CodeStorageFull && !errors.Is(p.Cause, blobs.ErrServersFull)
		if ctx.Err() != nil || mayPass(p) && !overQuota {
			return cmd, err
		}
		cmd.Failed, cmd.Note = true, asNote(faultsOf(p))
		return cmd, nil
	}
	cmd.Elements, cmd.Abilities = f.step.Elements(), f.step.Template().Shape.Needs
	cmd.Reuse, cmd.Note = reuse, asNote(f.notes)
	return cmd, nil
}

// mayPass reports whether a later try could succeed where one has failed.
func mayPass(p *problem.Error) bool {
	return p.Status >= http.StatusInternalServerError || p.Status == http.StatusTooManyRequests
}

// faultsOf leaves out the step from the locations, since its own reason shows them.
func faultsOf(p *problem.Error) (faults []string) {
	for _, e := range p.Errors {
		location := e.Location
		if strings.HasPrefix(location, "steps[") {
			_, location, _ = strings.Cut(location, "].")
		}
		faults = append(faults, location+": "+e.Message)
	}
	if len(faults) == 0 {
		return []string{p.Detail}
	}
	return faults
}

func asNote(parts []string) string {
	note := strings.Join(parts, "; ")
	return strings.ToValidUTF8(note[:min(len(note), fsm.MaxLateNoteBytes)], "")
}

// complete returns the tasks that the step may reuse.
func (f *filling) complete(ctx context.Context) (_ *fsm.Reuse, err error) {
	if err := json.Unmarshal(f.step.Late.Recipe, &f.recipe); err != nil {
		return nil, err
	}
	if hasList(f.Found) {
		err = f.planListed(ctx)
	} else if f.Found != nil {
		err = f.planDerivedKeys(ctx)
	}
	if err != nil || f.step.Size() == 0 {
		return nil, err
	}
	if err := f.planPartners(ctx); err != nil {
		return nil, err
	}
	if err := f.plan.Validate(); err != nil {
		return nil, invalid("%s", err)
	}
	return f.findReusable(ctx)
}

// invalid is the error for what a list, or the files that it names, have wrong.
func invalid(format string, args ...any) error {
	return problem.New(client.CodeInvalid, format, args...)
}

// planDerivedKeys is for a step that takes its keys from one whose items were found.
func (f *filling) planDerivedKeys(ctx context.Context) error {
	n := fsm.Need{Step: stepOfJob(f.job, f.Found.From), Each: true}
	source := &f.plan.Steps[n.Step]
	if source.Size() == 0 {
		return nil
	}
	spec := &client.JobSpec{Steps: make([]client.StepSpec, len(f.plan.Steps))}
	d := derivation{Manager: f.Manager, caller: f.owner, job: spec, ids: map[int][]string{}}
	if err := d.takeKeys(ctx, f.index, n, source, placesOf(f.step.KeyColumns, source)); err != nil {
		return err
	}
	f.step.Array = numbered(len(d.ids[f.index]))
	return f.planDerived(ctx, f.owner, spec, f.plan, d.steps[0], "")
}

func numbered(count int) []fsm.IndexRange {
	return []fsm.IndexRange{{First: 1, Count: count, Stride: 1}}
}

func (f *filling) planPartners(ctx context.Context) error {
	for _, n := range f.step.Needs {
		if source := sourceOf(f.view, f.plan, n); n.Each && whyNotEach(f.step, source) != "" {
			return invalid("it has %d items, and step %s has %d, so after_each cannot pair them by position: give both a key", f.step.Size(), source.Name, source.Size())
		}
	}
	joined := 0
	if err := f.planStepJoins(ctx, f.Partners, f.plan, f.index, &joined, ""); err != nil {
		return err
	}
	return f.checkPairs(ctx, f.owner, f.plan, "", func(step int) bool { return step == f.index })
}

// findReusable searches the step's own former tasks after a retry, and otherwise the jobs that the submission named.
func (f *filling) findReusable(ctx context.Context) (*fsm.Reuse, error) {
	s := f.newSearch(f.view, f.owner, f.plan, f.job.ID)
	switch {
	case !f.step.Late.Fresh:
		s.addReadable(f.job.Searched)
	case f.step.Late.Former != nil:
		s.add(new(f.job.AsFormer()))
	}
	if len(s.sources) == 0 {
		return nil, nil
	}
	if err := ReserveForTasks(ctx, f.plan); err != nil {
		return nil, err
	}
	if _, err := s.compareStep(ctx, f.index, f.Reusable); err != nil {
		return nil, err
	}
	if s.hints[f.index].requoted {
		f.notes = append(f.notes, fmt.Sprintf("reused tasks had the same values, but spelled otherwise in %s", arrayLineVariable))
	}
	return s.offer(), nil
}
