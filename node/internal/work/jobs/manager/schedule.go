package manager

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/taskspec"
)

// NewSchedule checks the name and the rules of a schedule. PlanSchedule completes it.
func NewSchedule(c *pipeline.Caller, spec client.ScheduleSpec) (fsm.Schedule, error) {
	row := fsm.Schedule{Name: spec.Name, Confined: c.Confined != "", Rules: fsm.ScheduleRules{
		Cron: spec.Cron, TimeZone: cmp.Or(spec.TimeZone, "UTC"), Overlap: cmp.Or(spec.Overlap, fsm.OverlapSkip), CatchUp: cmp.Or(spec.CatchUp, jobs.CatchUpLast),
	}}
	if p := checkSchedule(row); p != nil {
		return row, p
	}
	var err error
	row.Follows, err = followedSteps(&spec.Job, spec.FollowTags)
	return row, cmp.Or(checkNewCron(spec.Cron), err)
}

func checkNewCron(expr string) error {
	if err := jobs.CheckCronSteps(expr); err != nil {
		return problem.New(client.CodeInvalid, "%s", err)
	}
	return nil
}

// PlanSchedule gives a new schedule its first tick and its job.
func (m *Manager) PlanSchedule(ctx context.Context, c *pipeline.Caller, row *fsm.Schedule, job *client.JobSpec, urls URLChoice) (err error) {
	job.Name = cmp.Or(job.Name, row.Name)
	if row.NextAt, err = m.FirstTick(*row); err != nil {
		return err
	}
	plan, source, err := m.planWithSource(ctx, c, *row, job, urls)
	if err != nil {
		return err
	}
	row.Plan, row.Source = *plan, source
	return nil
}

// PlanScheduleChange checks a change of a schedule, and returns its command.
func (m *Manager) PlanScheduleChange(ctx context.Context, c *pipeline.Caller, row fsm.Schedule, change client.ScheduleChange) (cmd fsm.UpdateSchedule, err error) {
	old := row.Rules
	row.Rules = fsm.ScheduleRules{
		Cron: cmp.Or(change.Cron, old.Cron), TimeZone: cmp.Or(change.TimeZone, old.TimeZone), Overlap: cmp.Or(change.Overlap, old.Overlap), CatchUp: cmp.Or(change.CatchUp, old.CatchUp),
	}
	if p := checkSchedule(row); p != nil {
		return cmd, p
	}
	if row.Rules.Cron != old.Cron {
		if err := checkNewCron(row.Rules.Cron); err != nil {
			return cmd, err
		}
	}
	cmd = fsm.UpdateSchedule{Ref: row.Ref(), Rules: row.Rules, Confined: c.Confined != ""}
	if row.Rules.Cron != old.Cron || row.Rules.TimeZone != old.TimeZone {
		if cmd.NextAt, err = m.FirstTick(row); err != nil {
			return cmd, err
		}
	}
	follows, err := followedSteps(change.Job, change.FollowTags)
	if err != nil {
		return cmd, err
	}
	if len(follows) > 0 {
		cmd.Follows = &follows
	}
	if change.Job != nil {
		change.Job.Name = cmp.Or(change.Job.Name, row.Name)
		if cmd.Plan, cmd.Source, err = m.planWithSource(ctx, c, row, change.Job, URLChoice{Follow: change.FollowURLs, Pin: change.PinURLs}); err != nil {
			return cmd, err
		}
	} else if change.FollowURLs {
		return cmd, problem.InvalidAt("body.follow_urls", "needs the job too, because the schedule has kept only what its URLs named")
	} else if change.PinURLs {
		return cmd, problem.InvalidAt("body.pin_urls", "needs the job too")
	} else if p := m.Readmit(c, row.Plan.Steps); p != nil {
		return cmd, p
	}
	return cmd, nil
}

// FirstTick returns the tick at which a new or resumed schedule starts.
func (m *Manager) FirstTick(row fsm.Schedule) (int64, error) {
	cron, err := jobs.ParseCron(row.Rules.Cron, row.Rules.TimeZone)
	if err != nil {
		return 0, problem.New(client.CodeInvalid, "%s", err)
	}
	now := jobs.Now(m.Host).Truncate(time.Second).UnixNano()
	return cron.Next(display.Time(max(now, row.LastAt))).UnixNano(), nil
}

func checkSchedule(row fsm.Schedule) *problem.Error {
	switch r := row.Rules; {
	case fsm.ValidateNamespace(row.Name) != nil:
		return problem.New(client.CodeInvalid, "invalid schedule name %.70q: use 1 to 63 lower-case letters, digits and inner hyphens", row.Name)
	case !slices.Contains([]string{fsm.OverlapSkip, fsm.OverlapWait, fsm.OverlapReplace, fsm.OverlapAllow}, r.Overlap):
		return problem.InvalidAt("body.overlap", "is %.64q, want skip, wait, replace or allow", r.Overlap)
	case !slices.Contains([]string{jobs.CatchUpLast, jobs.CatchUpAll, jobs.CatchUpNone}, r.CatchUp):
		return problem.InvalidAt("body.catch_up", "is %.64q, want last, all or none", r.CatchUp)
	case r.CatchUp == jobs.CatchUpAll && r.Overlap != fsm.OverlapWait && r.Overlap != fsm.OverlapAllow:
		return problem.InvalidAt("body.catch_up", "all needs overlap wait or allow, because missed ticks are due at once")
	}
	return nil
}

func (m *Manager) schedulePlan(ctx context.Context, c *pipeline.Caller, job *client.JobSpec) (*fsm.JobPlan, error) {
	if job.Reuse != "" {
		return nil, problem.InvalidAt("body.job.reuse", "a schedule would outlive the job that it reuses")
	}
	plan, err := m.Plan(ctx, c, job, "body.job.")
	if err != nil {
		return nil, err
	}
	for _, step := range plan.Steps {
		if slices.ContainsFunc(step.Needs, func(n fsm.Need) bool { return !n.IsStep() }) {
			return nil, problem.New(client.CodeInvalid, "step %q depends on a task or job, which a schedule would outlive: make that a step too", step.Name)
		}
	}
	if p := dropDefaultTimeouts(plan, job); p != nil {
		return nil, p
	}
	return plan, nil
}

// dropDefaultTimeouts undoes the namespace's default, so that each tick gets the one of its own time.
func dropDefaultTimeouts(plan *fsm.JobPlan, job *client.JobSpec) *problem.Error {
	for i := range plan.Steps {
		spec := plan.Steps[i].Template()
		if job.Steps[i].Timeouts.Run != 0 || spec.Shape.RunTimeout == 0 {
			continue
		}
		spec.Shape.RunTimeout = 0
		sub, p := taskspec.Encode(spec)
		if p != nil {
			return p
		}
		plan.Steps[i].Spec = sub.Spec
	}
	return nil
}

// AdmitTick implements jobs.Admit.
func (m *Manager) AdmitTick(owner *pipeline.Caller, plan *fsm.JobPlan) (string, error) {
	if err := m.Host.Pipeline.Check(owner, "create-schedule", pipeline.Resource{}); err != nil {
		return err.Error(), nil
	}
	switch p := m.Readmit(owner, plan.Steps); {
	case p == nil:
		return "", nil
	case p.Status >= http.StatusInternalServerError:
		return "", p
	default:
		return p.Error(), nil
	}
}

// OwnerOfRun returns whose job it is when a caller runs a schedule by hand. A job's owner can read its inputs,
// so it is the caller's only if it has none, or the caller may read them anyway. Otherwise it is admitted as a tick is.
func (m *Manager) OwnerOfRun(c *pipeline.Caller, row fsm.Schedule) (*pipeline.Caller, error) {
	if taskspec.MayReadInputs(c, row.Plan.Namespace, row.Owner) || !taskspec.HasPrivateInputs(&row.Plan) {
		return c, nil
	}
	const refused = "schedule %q has inputs, so it runs in the name of its owner %s, who cannot run it: %v; ask an admin to run or transfer it"
	owner, err := jobs.ScheduleOwner(m.Host, row)
	if err != nil {
		return nil, problem.New(client.CodeForbidden, refused, row.Name, row.Owner, err)
	}
	refusal, err := m.AdmitTick(owner, &row.Plan)
	if refusal != "" {
		return nil, problem.New(client.CodeForbidden, refused, row.Name, row.Owner, refusal)
	}
	return owner, err
}

// ShowSchedule returns a schedule as lists show it.
func (m *Manager) ShowSchedule(row fsm.Schedule) client.Schedule {
	out := client.Schedule{
		Name: row.Name, Namespace: row.Plan.Namespace, Owner: row.Owner, ScheduleRules: client.ScheduleRules(row.Rules), Paused: row.NextAt == 0,
		NextAt: display.OptionalTime(row.NextAt), LastAt: display.OptionalTime(row.LastAt), Skipped: row.Skipped, CreatedAt: display.Time(row.CreatedAt),
		FollowTags: len(row.Follows) > 0, PinsImages: pinsImages(row), FailedTicks: row.FailedTicks,
		FollowURLs: row.Source != nil, PinsURLs: row.Source == nil && readsURLs(&row.Plan),
	}
	if hold, held := row.Hold(m.Host.State); held {
		out.Held = hold.Explain()
	}
	if row.LastJob != 0 {
		out.LastJob = row.LastJob.String()
	}
	if j, ok := fsm.Jobs.Get(m.Host.State, row.LastJob.Key()); ok {
		out.LastJobState = StateName(j.State)
	}
	return out
}

// ScheduleDetails is ShowSchedule with the steps, and their specs for a caller with get-task.
func (m *Manager) ScheduleDetails(c *pipeline.Caller, row fsm.Schedule) client.ScheduleDetails {
	out := client.ScheduleDetails{Schedule: m.ShowSchedule(row)}
	seesSpecs := m.Host.Pipeline.Check(c, "get-task", pipeline.Resource{Kind: "task", Owner: row.Owner}) == nil
	for _, step := range row.Plan.Steps {
		shown := client.ScheduleStep{Name: step.Name, Tasks: step.Size()}
		if seesSpecs {
			shown.Spec = taskspec.ShowTo(c, row.Owner, step.Template())
		}
		out.Steps = append(out.Steps, shown)
	}
	return out
}
