package jobapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"net/http"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/display"
	"holdfast/node/internal/jobs"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/taskspec"
)

func (s *Routes) registerSchedules() {
	core.Register(s.Server, core.Operation{
		ID: "list-schedules", Access: core.ForViewer, Namespaced: true, Method: http.MethodGet, Path: "/v1/schedules", Tag: "schedules",
		Summary: "List schedules", Problems: jobReadProblems,
		Description: "Returns the schedules of the request's namespace.",
	}, s.listSchedules)
	core.Register(s.Server, core.Operation{
		ID: "create-schedule", Access: core.ForSubmitter, Namespaced: true, Method: http.MethodPost, Path: "/v1/schedules", Tag: "schedules", Status: http.StatusCreated,
		Summary: "Create a schedule", Description: "Also requires submit-task. The owner's roles and grants are checked again at each tick.",
		Mutation: true, Body: client.ScheduleSpec{}, MaxBody: s.Limits.MaxBatchBody, Problems: jobStartProblems,
	}, s.createSchedule)
	core.Register(s.Server, core.Operation{
		ID: "pause-schedule", Access: forJobOwner, Namespaced: true, Method: http.MethodPost, Path: "/v1/schedules/{name}/pause", Tag: "schedules",
		Summary: "Pause a schedule", Mutation: true, Problems: core.AccessProblems,
		Description: "Jobs that already started keep running.",
	}, s.pauseSchedule)
	core.Register(s.Server, core.Operation{
		ID: "resume-schedule", Access: forJobOwner, Namespaced: true, Method: http.MethodPost, Path: "/v1/schedules/{name}/resume", Tag: "schedules",
		Summary: "Resume a schedule from now", Mutation: true, Problems: jobStartProblems,
		Description: "Ticks that passed during the pause do not fire.",
	}, s.resumeSchedule)
	core.Register(s.Server, core.Operation{
		ID: "delete-schedule", Access: forJobOwner, Namespaced: true, Method: http.MethodDelete, Path: "/v1/schedules/{name}", Tag: "schedules", Status: http.StatusNoContent,
		Summary: "Delete a schedule", Mutation: true, Problems: core.AccessProblems,
		Description: "Submitters delete their own schedules, and operators any.",
	}, s.deleteSchedule)
	core.Register(s.Server, core.Operation{
		ID: "get-schedule", Access: core.ForViewer, Namespaced: true, Method: http.MethodGet, Path: "/v1/schedules/{name}", Tag: "schedules",
		Summary: "Get a schedule", Description: "Includes the specs of its steps, for a caller with get-task.", Problems: jobReadProblems,
	}, s.getSchedule)
	core.Register(s.Server, core.Operation{
		ID: "update-schedule", Access: forJobOwner, Namespaced: true, Method: http.MethodPost, Path: "/v1/schedules/{name}/update", Tag: "schedules",
		Summary: "Change a schedule", Description: "Omitted fields stay as they are. Whoever replaces the job becomes the owner. Also requires submit-task.",
		Mutation: true, Body: client.ScheduleChange{}, MaxBody: s.Limits.MaxBatchBody, Problems: jobStartProblems,
	}, s.updateSchedule)
	core.Register(s.Server, core.Operation{
		ID: "run-schedule", Access: forJobOwner, Namespaced: true, Method: http.MethodPost, Path: "/v1/schedules/{name}/run", Tag: "schedules",
		Summary: "Submit a schedule's job now", Description: "The job belongs to the caller, and the next tick stays. Also requires submit-task.", Mutation: true, Problems: jobStartProblems,
	}, s.runSchedule)
	s.Host.Lead(jobs.ScheduleDuty(s.Host, s.admitTick))
}

// admitTick implements jobs.Admit.
func (s *Routes) admitTick(owner *pipeline.Caller, plan *fsm.JobPlan) (string, error) {
	if err := s.Pipe.Check(owner, "create-schedule", pipeline.Resource{}); err != nil {
		return err.Error(), nil
	}
	switch p := s.readmit(owner, plan.Steps); {
	case p == nil:
		return "", nil
	case p.Status >= http.StatusInternalServerError:
		return "", p
	default:
		return p.Error(), nil
	}
}

func (s *Routes) scheduleView(row fsm.Schedule) client.Schedule {
	out := client.Schedule{
		Name: row.Name, Namespace: row.Plan.Namespace, Owner: row.Owner, ScheduleRules: client.ScheduleRules(row.Rules), Paused: row.NextAt == 0,
		NextAt: display.OptionalTime(row.NextAt), LastAt: display.OptionalTime(row.LastAt), Skipped: row.Skipped, CreatedAt: display.Time(row.CreatedAt),
	}
	if row.LastJob != 0 {
		out.LastJob = row.LastJob.String()
	}
	if j, ok := fsm.Jobs.Get(s.Host.State, row.LastJob.Key()); ok {
		out.LastJobState = jobStateName(j.State)
	}
	return out
}

func (s *Routes) listSchedules(ctx context.Context, c *core.Call, in *core.ReadInput) (*core.Reply[client.ScheduleList], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	list := client.ScheduleList{Schedules: []client.Schedule{}}
	for row := range fsm.Schedules.Scan(s.Host.State, c.Namespace+"/", "") {
		list.Schedules = append(list.Schedules, s.scheduleView(row))
	}
	return &core.Reply[client.ScheduleList]{Freshness: fresh, Body: list}, err
}

// firstTick returns the tick at which a new or resumed schedule starts.
func (s *Routes) firstTick(row fsm.Schedule) (int64, error) {
	cron, err := jobs.ParseCron(row.Rules.Cron, row.Rules.TimeZone)
	if err != nil {
		return 0, problem.New(client.CodeInvalid, "%s", err)
	}
	now := jobs.Now(s.Host).Truncate(time.Second).UnixNano()
	return cron.Next(display.Time(max(now, row.LastAt))).UnixNano(), nil
}

func (s *Routes) createSchedule(ctx context.Context, c *core.Call, in *core.BodyInput) (_ *core.Reply[client.Schedule], err error) {
	var spec client.ScheduleSpec
	if p := core.Decode(in.RawBody, &spec); p != nil {
		return nil, p
	}
	row := fsm.Schedule{Name: spec.Name, Confined: c.Confined != "", Rules: fsm.ScheduleRules{
		Cron: spec.Cron, TimeZone: cmp.Or(spec.TimeZone, "UTC"), Overlap: cmp.Or(spec.Overlap, fsm.OverlapSkip), CatchUp: cmp.Or(spec.CatchUp, jobs.CatchUpLast),
	}}
	if p := checkSchedule(row); p != nil {
		return nil, p
	}
	c.Target, spec.Job.Name = spec.Name, cmp.Or(spec.Job.Name, spec.Name)
	if row.NextAt, err = s.firstTick(row); err != nil {
		return nil, err
	}
	plan, err := s.schedulePlan(ctx, c, &spec.Job)
	if err != nil {
		return nil, err
	}
	row.Plan = *plan
	id, err := s.ChangeID(c, in.Key, sha256.Sum256(in.RawBody))
	if err != nil {
		return nil, err
	}
	return s.proposeSchedule(ctx, c, id, fsm.CmdCreateSchedule, row)
}

// proposeSchedule commits a change and responds with the schedule c.target.
func (s *Routes) proposeSchedule(ctx context.Context, c *core.Call, id fsm.RequestID, t fsm.CommandType, body any) (*core.Reply[client.Schedule], error) {
	_, index, err := s.ProposeAs(ctx, c, id, t, body)
	if err != nil {
		return nil, err
	}
	row, err := s.findSchedule(ctx, c, core.ReadParams{Consistency: "stale", MinIndex: index})
	if err != nil {
		return nil, problem.From(err).WithEffect(problem.EffectOK)
	}
	return &core.Reply[client.Schedule]{Freshness: core.Freshness{Index: index}, Body: s.scheduleView(row)}, nil
}

// findSchedule returns the schedule c.target if the caller may change it.
func (s *Routes) findSchedule(ctx context.Context, c *core.Call, read core.ReadParams) (fsm.Schedule, error) {
	if _, err := s.Barrier(ctx, read); err != nil {
		return fsm.Schedule{}, err
	}
	row, ok := fsm.Schedules.Get(s.Host.State, c.Namespace+"/"+c.Target)
	if !ok {
		return row, problem.New(client.CodeNotFound, "schedule %q does not exist: see holdfast schedule list", c.Target)
	}
	return row, s.Pipe.Check(c.Caller, c.Op.ID, pipeline.Resource{Kind: "schedule", Name: row.Name, Owner: row.Owner})
}

func (s *Routes) changeSchedule(ctx context.Context, c *core.Call, key string, change fsm.ChangeSchedule) (*core.Reply[client.Schedule], error) {
	id, err := s.ChangeID(c, key, change.Ref)
	if err != nil {
		return nil, err
	}
	return s.proposeSchedule(ctx, c, id, fsm.CmdChangeSchedule, change)
}

func (s *Routes) pauseSchedule(ctx context.Context, c *core.Call, in *core.NameInput) (*core.Reply[client.Schedule], error) {
	c.Target = in.Name
	row, err := s.findSchedule(ctx, c, core.ReadParams{})
	if err != nil {
		return nil, err
	}
	return s.changeSchedule(ctx, c, in.Key, fsm.ChangeSchedule{Ref: row.Ref()})
}

func (s *Routes) resumeSchedule(ctx context.Context, c *core.Call, in *core.NameInput) (*core.Reply[client.Schedule], error) {
	c.Target = in.Name
	row, err := s.findSchedule(ctx, c, core.ReadParams{})
	if err != nil {
		return nil, err
	}
	if p := s.readmit(c.Caller, row.Plan.Steps); p != nil { // nobody starts what they could not submit
		return nil, p
	}
	at, err := s.firstTick(row)
	if err != nil {
		return nil, err
	}
	return s.changeSchedule(ctx, c, in.Key, fsm.ChangeSchedule{Ref: row.Ref(), ResumeAt: at})
}

func (s *Routes) deleteSchedule(ctx context.Context, c *core.Call, in *core.NameInput) (*core.EmptyOutput, error) {
	c.Target = in.Name
	row, err := s.findSchedule(ctx, c, core.ReadParams{})
	if err != nil {
		return nil, err
	}
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdChangeSchedule, in.Key, fsm.ChangeSchedule{Ref: row.Ref(), Delete: true})
	return &core.EmptyOutput{Freshness: core.Freshness{Index: index}}, err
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

func (s *Routes) schedulePlan(ctx context.Context, c *core.Call, job *client.JobSpec) (*fsm.JobPlan, error) {
	plan, err := s.jobPlan(ctx, c, job, "body.job.")
	if err != nil {
		return nil, err
	}
	for _, step := range plan.Steps {
		if slices.ContainsFunc(step.Needs, func(n fsm.Need) bool { return !n.IsStep() }) {
			return nil, problem.New(client.CodeInvalid, "step %q depends on a task or job, which a schedule would outlive: make that a step too", step.Name)
		}
	}
	return plan, nil
}

type scheduleInput struct {
	core.ReadParams
	Name string `path:"name" maxLength:"63"`
}

func (s *Routes) getSchedule(ctx context.Context, c *core.Call, in *scheduleInput) (*core.Reply[client.ScheduleDetails], error) {
	c.Target = in.Name
	row, err := s.findSchedule(ctx, c, in.ReadParams)
	if err != nil {
		return nil, err
	}
	out := client.ScheduleDetails{Schedule: s.scheduleView(row)}
	seesSpecs := s.Pipe.Check(c.Caller, "get-task", pipeline.Resource{Kind: "task", Owner: row.Owner}) == nil
	for _, step := range row.Plan.Steps {
		shown := client.ScheduleStep{Name: step.Name, Tasks: step.Size()}
		if seesSpecs {
			shown.Spec = taskspec.Show(step.Template())
		}
		out.Steps = append(out.Steps, shown)
	}
	return &core.Reply[client.ScheduleDetails]{Freshness: core.Freshness{Index: s.Host.State.Index()}, Body: out}, nil
}

type updateScheduleInput struct {
	core.Keyed
	Name    string `path:"name" maxLength:"63"`
	RawBody []byte `contentType:"application/json"`
}

func (s *Routes) updateSchedule(ctx context.Context, c *core.Call, in *updateScheduleInput) (*core.Reply[client.Schedule], error) {
	var change client.ScheduleChange
	if p := core.Decode(in.RawBody, &change); p != nil {
		return nil, p
	}
	c.Target = in.Name
	row, err := s.findSchedule(ctx, c, core.ReadParams{})
	if err != nil {
		return nil, err
	}
	old := row.Rules
	row.Rules = fsm.ScheduleRules{
		Cron: cmp.Or(change.Cron, old.Cron), TimeZone: cmp.Or(change.TimeZone, old.TimeZone), Overlap: cmp.Or(change.Overlap, old.Overlap), CatchUp: cmp.Or(change.CatchUp, old.CatchUp),
	}
	if p := checkSchedule(row); p != nil {
		return nil, p
	}
	cmd := fsm.UpdateSchedule{Ref: row.Ref(), Rules: row.Rules, Confined: c.Confined != ""}
	if row.Rules.Cron != old.Cron || row.Rules.TimeZone != old.TimeZone {
		if cmd.NextAt, err = s.firstTick(row); err != nil {
			return nil, err
		}
	}
	if change.Job != nil {
		change.Job.Name = cmp.Or(change.Job.Name, row.Name)
		if cmd.Plan, err = s.schedulePlan(ctx, c, change.Job); err != nil {
			return nil, err
		}
	} else if p := s.readmit(c.Caller, row.Plan.Steps); p != nil {
		return nil, p
	}
	id, err := s.ChangeID(c, in.Key, sha256.Sum256(append([]byte(row.Key()+"\x00"), in.RawBody...)))
	if err != nil {
		return nil, err
	}
	return s.proposeSchedule(ctx, c, id, fsm.CmdUpdateSchedule, cmd)
}

func (s *Routes) runSchedule(ctx context.Context, c *core.Call, in *core.NameInput) (*core.Reply[client.Job], error) {
	c.Target = in.Name
	row, err := s.findSchedule(ctx, c, core.ReadParams{})
	if err != nil {
		return nil, err
	}
	if p := s.readmit(c.Caller, row.Plan.Steps); p != nil {
		return nil, p
	}
	id, err := s.ChangeID(c, in.Key, row.Ref())
	if err != nil {
		return nil, err
	}
	result, index, err := s.ProposeAs(ctx, c, id, fsm.CmdRunSchedule, row.Ref())
	if err != nil {
		return nil, err
	}
	c.Target = fsm.JobID(result.First).String()
	return s.changedJob(ctx, c, index)
}
