package api

import (
	"cmp"
	"context"
	"crypto/sha256"
	"net/http"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/jobs"
	"holdfast/node/internal/pipeline"
)

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "list-schedules", access: forViewer, namespaced: true, method: http.MethodGet, path: "/v1/schedules", tag: "schedules",
			summary: "List schedules", problems: jobReadProblems,
			description: "Returns the schedules of the request's namespace.",
		}, s.listSchedules)
		register(s, operation{
			id: "create-schedule", access: forSubmitter, namespaced: true, method: http.MethodPost, path: "/v1/schedules", tag: "schedules", status: http.StatusCreated,
			summary: "Create a schedule", description: "Also requires submit-task. The owner's roles and grants are checked again at each tick.",
			mutation: true, body: client.ScheduleSpec{}, maxBody: s.limits.MaxBatchBody, problems: jobStartProblems,
		}, s.createSchedule)
		register(s, operation{
			id: "pause-schedule", access: forJobOwner, namespaced: true, method: http.MethodPost, path: "/v1/schedules/{name}/pause", tag: "schedules",
			summary: "Pause a schedule", mutation: true, problems: accessProblems,
			description: "Jobs that already started keep running.",
		}, s.pauseSchedule)
		register(s, operation{
			id: "resume-schedule", access: forJobOwner, namespaced: true, method: http.MethodPost, path: "/v1/schedules/{name}/resume", tag: "schedules",
			summary: "Resume a schedule from now", mutation: true, problems: jobStartProblems,
			description: "Ticks that passed during the pause do not fire.",
		}, s.resumeSchedule)
		register(s, operation{
			id: "delete-schedule", access: forJobOwner, namespaced: true, method: http.MethodDelete, path: "/v1/schedules/{name}", tag: "schedules", status: http.StatusNoContent,
			summary: "Delete a schedule", mutation: true, problems: accessProblems,
			description: "Submitters delete their own schedules, and operators any.",
		}, s.deleteSchedule)
		register(s, operation{
			id: "get-schedule", access: forViewer, namespaced: true, method: http.MethodGet, path: "/v1/schedules/{name}", tag: "schedules",
			summary: "Get a schedule", description: "Includes the specs of its steps, for a caller with get-task.", problems: jobReadProblems,
		}, s.getSchedule)
		register(s, operation{
			id: "update-schedule", access: forJobOwner, namespaced: true, method: http.MethodPost, path: "/v1/schedules/{name}/update", tag: "schedules",
			summary: "Change a schedule", description: "Omitted fields stay as they are. Whoever replaces the job becomes the owner. Also requires submit-task.",
			mutation: true, body: client.ScheduleChange{}, maxBody: s.limits.MaxBatchBody, problems: jobStartProblems,
		}, s.updateSchedule)
		register(s, operation{
			id: "run-schedule", access: forJobOwner, namespaced: true, method: http.MethodPost, path: "/v1/schedules/{name}/run", tag: "schedules",
			summary: "Submit a schedule's job now", description: "The job belongs to the caller, and the next tick stays. Also requires submit-task.", mutation: true, problems: jobStartProblems,
		}, s.runSchedule)
		s.host.Lead(jobs.ScheduleDuty(s.host, s.admitTick))
	})
}

// admitTick implements jobs.Admit.
func (s *server) admitTick(owner *pipeline.Caller, plan *fsm.JobPlan) (string, error) {
	if err := s.pipe.Check(owner, "create-schedule", pipeline.Resource{}); err != nil {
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

func (s *server) scheduleView(row fsm.Schedule) client.Schedule {
	out := client.Schedule{
		Name: row.Name, Namespace: row.Plan.Namespace, Owner: row.Owner, ScheduleRules: client.ScheduleRules(row.Rules), Paused: row.NextAt == 0,
		NextAt: optionalTime(row.NextAt), LastAt: optionalTime(row.LastAt), Skipped: row.Skipped, CreatedAt: timeOf(row.CreatedAt),
	}
	if row.LastJob != 0 {
		out.LastJob = row.LastJob.String()
	}
	if j, ok := fsm.Jobs.Get(s.host.State, row.LastJob.Key()); ok {
		out.LastJobState = jobStateName(j.State)
	}
	return out
}

func (s *server) listSchedules(ctx context.Context, c *call, in *readInput) (*reply[client.ScheduleList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	list := client.ScheduleList{Schedules: []client.Schedule{}}
	for row := range fsm.Schedules.Scan(s.host.State, c.Namespace+"/", "") {
		list.Schedules = append(list.Schedules, s.scheduleView(row))
	}
	return &reply[client.ScheduleList]{fresh, list}, err
}

// firstTick returns the tick at which a new or resumed schedule starts.
func (s *server) firstTick(row fsm.Schedule) (int64, error) {
	cron, err := jobs.ParseCron(row.Rules.Cron, row.Rules.TimeZone)
	if err != nil {
		return 0, newProblem(client.CodeInvalid, "%s", err)
	}
	now := jobs.Now(s.host).Truncate(time.Second).UnixNano()
	return cron.Next(timeOf(max(now, row.LastAt))).UnixNano(), nil
}

func (s *server) createSchedule(ctx context.Context, c *call, in *bodyInput) (_ *reply[client.Schedule], err error) {
	var spec client.ScheduleSpec
	if p := decode(in.RawBody, &spec); p != nil {
		return nil, p
	}
	row := fsm.Schedule{Name: spec.Name, Confined: c.Confined != "", Rules: fsm.ScheduleRules{
		Cron: spec.Cron, TimeZone: cmp.Or(spec.TimeZone, "UTC"), Overlap: cmp.Or(spec.Overlap, fsm.OverlapSkip), CatchUp: cmp.Or(spec.CatchUp, jobs.CatchUpLast),
	}}
	if p := checkSchedule(row); p != nil {
		return nil, p
	}
	c.target, spec.Job.Name = spec.Name, cmp.Or(spec.Job.Name, spec.Name)
	if row.NextAt, err = s.firstTick(row); err != nil {
		return nil, err
	}
	plan, err := s.schedulePlan(ctx, c, &spec.Job)
	if err != nil {
		return nil, err
	}
	row.Plan = *plan
	id, err := s.changeID(c, in.Key, sha256.Sum256(in.RawBody))
	if err != nil {
		return nil, err
	}
	return s.proposeSchedule(ctx, c, id, fsm.CmdCreateSchedule, row)
}

// proposeSchedule commits a change and responds with the schedule c.target.
func (s *server) proposeSchedule(ctx context.Context, c *call, id fsm.RequestID, t fsm.CommandType, body any) (*reply[client.Schedule], error) {
	_, index, err := s.proposeAs(ctx, c, id, t, body)
	if err != nil {
		return nil, err
	}
	row, err := s.findSchedule(ctx, c, ReadParams{Consistency: "stale", MinIndex: index})
	if err != nil {
		return nil, asProblem(err).withEffect(effectOK)
	}
	return &reply[client.Schedule]{Freshness{Index: index}, s.scheduleView(row)}, nil
}

// findSchedule returns the schedule c.target if the caller may change it.
func (s *server) findSchedule(ctx context.Context, c *call, read ReadParams) (fsm.Schedule, error) {
	if _, err := s.barrier(ctx, read); err != nil {
		return fsm.Schedule{}, err
	}
	row, ok := fsm.Schedules.Get(s.host.State, c.Namespace+"/"+c.target)
	if !ok {
		return row, newProblem(client.CodeNotFound, "schedule %q does not exist: see holdfast schedule list", c.target)
	}
	return row, s.pipe.Check(c.Caller, c.op.id, pipeline.Resource{Kind: "schedule", Name: row.Name, Owner: row.Owner})
}

func (s *server) changeSchedule(ctx context.Context, c *call, key string, change fsm.ChangeSchedule) (*reply[client.Schedule], error) {
	id, err := s.changeID(c, key, change.Ref)
	if err != nil {
		return nil, err
	}
	return s.proposeSchedule(ctx, c, id, fsm.CmdChangeSchedule, change)
}

func (s *server) pauseSchedule(ctx context.Context, c *call, in *labelInput) (*reply[client.Schedule], error) {
	c.target = in.Name
	row, err := s.findSchedule(ctx, c, ReadParams{})
	if err != nil {
		return nil, err
	}
	return s.changeSchedule(ctx, c, in.Key, fsm.ChangeSchedule{Ref: row.Ref()})
}

func (s *server) resumeSchedule(ctx context.Context, c *call, in *labelInput) (*reply[client.Schedule], error) {
	c.target = in.Name
	row, err := s.findSchedule(ctx, c, ReadParams{})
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

func (s *server) deleteSchedule(ctx context.Context, c *call, in *labelInput) (*emptyOutput, error) {
	c.target = in.Name
	row, err := s.findSchedule(ctx, c, ReadParams{})
	if err != nil {
		return nil, err
	}
	index, _, err := s.proposeChange(ctx, c, fsm.CmdChangeSchedule, in.Key, fsm.ChangeSchedule{Ref: row.Ref(), Delete: true})
	return &emptyOutput{Freshness{Index: index}}, err
}

func checkSchedule(row fsm.Schedule) *problem {
	switch r := row.Rules; {
	case fsm.ValidateNamespace(row.Name) != nil:
		return newProblem(client.CodeInvalid, "invalid schedule name %.70q: use 1 to 63 lower-case letters, digits and inner hyphens", row.Name)
	case !slices.Contains([]string{fsm.OverlapSkip, fsm.OverlapWait, fsm.OverlapReplace, fsm.OverlapAllow}, r.Overlap):
		return invalidAt("body.overlap", "is %.64q, want skip, wait, replace or allow", r.Overlap)
	case !slices.Contains([]string{jobs.CatchUpLast, jobs.CatchUpAll, jobs.CatchUpNone}, r.CatchUp):
		return invalidAt("body.catch_up", "is %.64q, want last, all or none", r.CatchUp)
	case r.CatchUp == jobs.CatchUpAll && r.Overlap != fsm.OverlapWait && r.Overlap != fsm.OverlapAllow:
		return invalidAt("body.catch_up", "all needs overlap wait or allow, because missed ticks are due at once")
	}
	return nil
}

func (s *server) schedulePlan(ctx context.Context, c *call, job *client.JobSpec) (*fsm.JobPlan, error) {
	plan, err := s.jobPlan(ctx, c, job, "body.job.")
	if err != nil {
		return nil, err
	}
	for _, step := range plan.Steps {
		if slices.ContainsFunc(step.Needs, func(n fsm.Need) bool { return !n.IsStep() }) {
			return nil, newProblem(client.CodeInvalid, "step %q depends on a task or job, which a schedule would outlive: make that a step too", step.Name)
		}
	}
	return plan, nil
}

type scheduleInput struct {
	ReadParams
	Name string `path:"name" maxLength:"63"`
}

func (s *server) getSchedule(ctx context.Context, c *call, in *scheduleInput) (*reply[client.ScheduleDetails], error) {
	c.target = in.Name
	row, err := s.findSchedule(ctx, c, in.ReadParams)
	if err != nil {
		return nil, err
	}
	out := client.ScheduleDetails{Schedule: s.scheduleView(row)}
	seesSpecs := s.pipe.Check(c.Caller, "get-task", pipeline.Resource{Kind: "task", Owner: row.Owner}) == nil
	for _, step := range row.Plan.Steps {
		shown := client.ScheduleStep{Name: step.Name, Tasks: step.Size()}
		if seesSpecs {
			shown.Spec = specOf(step.Template())
		}
		out.Steps = append(out.Steps, shown)
	}
	return &reply[client.ScheduleDetails]{Freshness{Index: s.host.State.Index()}, out}, nil
}

type updateScheduleInput struct {
	Keyed
	Name    string `path:"name" maxLength:"63"`
	RawBody []byte `contentType:"application/json"`
}

func (s *server) updateSchedule(ctx context.Context, c *call, in *updateScheduleInput) (*reply[client.Schedule], error) {
	var change client.ScheduleChange
	if p := decode(in.RawBody, &change); p != nil {
		return nil, p
	}
	c.target = in.Name
	row, err := s.findSchedule(ctx, c, ReadParams{})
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
	id, err := s.changeID(c, in.Key, sha256.Sum256(append([]byte(row.Key()+"\x00"), in.RawBody...)))
	if err != nil {
		return nil, err
	}
	return s.proposeSchedule(ctx, c, id, fsm.CmdUpdateSchedule, cmd)
}

func (s *server) runSchedule(ctx context.Context, c *call, in *labelInput) (*reply[client.Job], error) {
	c.target = in.Name
	row, err := s.findSchedule(ctx, c, ReadParams{})
	if err != nil {
		return nil, err
	}
	if p := s.readmit(c.Caller, row.Plan.Steps); p != nil {
		return nil, p
	}
	id, err := s.changeID(c, in.Key, row.Ref())
	if err != nil {
		return nil, err
	}
	result, index, err := s.proposeAs(ctx, c, id, fsm.CmdRunSchedule, row.Ref())
	if err != nil {
		return nil, err
	}
	c.target = fsm.JobID(result.First).String()
	return s.changedJob(ctx, c, index)
}
