package jobapi

import (
	"context"
	"crypto/sha256"
	"net/http"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/jobs/manager"
	"holdfast/node/internal/work/taskspec"
)

func (s *Routes) registerSchedules(server *core.Server) {
	core.Register(server, core.Operation{
		ID: "list-schedules", Access: core.ForViewer, Namespaced: true, Method: http.MethodGet, Path: "/v1/schedules", Tag: "schedules",
		Summary: "List schedules", Problems: jobReadProblems,
		Description: "Returns the schedules of the request's namespace.",
	}, s.listSchedules)
	core.Register(server, core.Operation{
		ID: "create-schedule", Access: core.ForSubmitter, Namespaced: true, Method: http.MethodPost, Path: "/v1/schedules", Tag: "schedules", Status: http.StatusCreated,
		Summary: "Create a schedule", Description: "Also requires submit-task. The owner's roles and grants are checked again at each tick.",
		Mutation: true, Body: client.ScheduleSpec{}, MaxBody: s.limits.MaxBatchBody, Problems: jobStartProblems,
	}, s.createSchedule)
	core.Register(server, core.Operation{
		ID: "pause-schedule", Access: forJobOwner, Namespaced: true, Method: http.MethodPost, Path: "/v1/schedules/{name}/pause", Tag: "schedules",
		Summary: "Pause a schedule", Mutation: true, Problems: core.AccessProblems,
		Description: "Jobs that already started keep running.",
	}, s.pauseSchedule)
	core.Register(server, core.Operation{
		ID: "resume-schedule", Access: forJobOwner, Namespaced: true, Method: http.MethodPost, Path: "/v1/schedules/{name}/resume", Tag: "schedules",
		Summary: "Resume a schedule from now", Mutation: true, Problems: jobStartProblems,
		Description: "Ticks that passed during the pause do not fire.",
	}, s.resumeSchedule)
	core.Register(server, core.Operation{
		ID: "delete-schedule", Access: forJobOwner, Namespaced: true, Method: http.MethodDelete, Path: "/v1/schedules/{name}", Tag: "schedules", Status: http.StatusNoContent,
		Summary: "Delete a schedule", Mutation: true, Problems: core.AccessProblems,
		Description: "Submitters delete their own schedules, and operators any.",
	}, s.deleteSchedule)
	core.Register(server, core.Operation{
		ID: "get-schedule", Access: core.ForViewer, Namespaced: true, Method: http.MethodGet, Path: "/v1/schedules/{name}", Tag: "schedules",
		Summary: "Get a schedule", Description: "Includes the specs of its steps, for a caller with get-task.", Problems: jobReadProblems,
	}, s.getSchedule)
	core.Register(server, core.Operation{
		ID: "update-schedule", Access: forJobOwner, Namespaced: true, Method: http.MethodPost, Path: "/v1/schedules/{name}/update", Tag: "schedules",
		Summary: "Change a schedule", Description: "Omitted fields stay as they are. Whoever replaces the job becomes the owner. Also requires submit-task.",
		Mutation: true, Body: client.ScheduleChange{}, MaxBody: s.limits.MaxBatchBody, Problems: jobStartProblems,
	}, s.updateSchedule)
	core.Register(server, core.Operation{
		ID: "run-schedule", Access: forJobOwner, Namespaced: true, Method: http.MethodPost, Path: "/v1/schedules/{name}/run", Tag: "schedules",
		Summary: "Submit a schedule's job now", Description: "The job belongs to the caller, unless it has inputs that only the schedule's owner may read. The next tick stays. Also requires submit-task.", Mutation: true, Problems: jobStartProblems,
	}, s.runSchedule)
	server.Host.Lead(jobs.ScheduleDuty(server.Host, s.manager.AdmitTick, s.manager.Repin))
}

func (s *Routes) listSchedules(ctx context.Context, c *core.Call, in *core.ReadInput) (*core.Reply[client.ScheduleList], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	list := client.ScheduleList{Schedules: []client.Schedule{}}
	for row := range fsm.Schedules.Scan(s.state, c.Namespace+"/", "") {
		list.Schedules = append(list.Schedules, s.manager.ShowSchedule(row))
	}
	return &core.Reply[client.ScheduleList]{Freshness: fresh, Body: list}, err
}

func (s *Routes) createSchedule(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.Schedule], error) {
	var spec client.ScheduleSpec
	if p := core.Decode(in.RawBody, &spec); p != nil {
		return nil, p
	}
	row, err := manager.NewSchedule(c.Caller, spec)
	if err != nil {
		return nil, err
	}
	c.Target = row.Name
	if err := s.manager.PlanSchedule(ctx, c.Caller, &row, &spec.Job, manager.URLChoice{Follow: spec.FollowURLs, Pin: spec.PinURLs}); err != nil {
		return nil, err
	}
	id, err := s.ChangeID(c, in.Key, sha256.Sum256(in.RawBody))
	if err != nil {
		return nil, err
	}
	return s.proposeSchedule(ctx, c, id, fsm.CmdCreateSchedule, row)
}

// proposeSchedule commits a change and responds with the schedule c.Target.
func (s *Routes) proposeSchedule(ctx context.Context, c *core.Call, id fsm.RequestID, t fsm.CommandType, body any) (*core.Reply[client.Schedule], error) {
	_, index, err := s.ProposeAs(ctx, c, id, t, body)
	if err != nil {
		return nil, err
	}
	row, err := s.findSchedule(ctx, c, core.ReadParams{Consistency: "stale", MinIndex: index})
	if err != nil {
		return nil, problem.From(err).WithEffect(problem.EffectOK)
	}
	return &core.Reply[client.Schedule]{Freshness: core.Freshness{Index: index}, Body: s.manager.ShowSchedule(row)}, nil
}

// findSchedule returns the schedule c.Target if the caller may change it.
func (s *Routes) findSchedule(ctx context.Context, c *core.Call, read core.ReadParams) (fsm.Schedule, error) {
	if _, err := s.Barrier(ctx, read); err != nil {
		return fsm.Schedule{}, err
	}
	row, ok := fsm.Schedules.Get(s.state, c.Namespace+"/"+c.Target)
	if !ok {
		return row, problem.New(client.CodeNotFound, "schedule %q does not exist: see holdfast schedule list", c.Target)
	}
	return row, s.pipe.Check(c.Caller, c.Op.ID, pipeline.Resource{Kind: "schedule", Name: row.Name, Owner: row.Owner})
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
	if p := s.manager.Readmit(c.Caller, row.Plan.Steps); p != nil { // nobody starts what they could not submit
		return nil, p
	}
	at, err := s.manager.FirstTick(row)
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
	specs := 0
	for _, step := range row.Plan.Steps {
		specs += len(step.Spec)
	}
	if err := c.Reserve(ctx, core.ShownBytes*specs); err != nil {
		return nil, err
	}
	out := s.manager.ScheduleDetails(c.Caller, row)
	return &core.Reply[client.ScheduleDetails]{Freshness: core.Freshness{Index: s.state.Index()}, Body: out}, nil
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
	cmd, err := s.manager.PlanScheduleChange(ctx, c.Caller, row, change)
	if err != nil {
		return nil, err
	}
	id, err := s.ChangeID(c, in.Key, sha256.Sum256(append([]byte(row.Key()+"\x00"), in.RawBody...)))
	if err != nil {
		return nil, err
	}
	return s.proposeSchedule(ctx, c, id, fsm.CmdUpdateSchedule, cmd)
}

// repin returns a schedule with what its tags and URLs name now.
func (s *Routes) repin(ctx context.Context, c *core.Call, row fsm.Schedule) (fsm.Schedule, error) {
	pins, refusal, err := s.manager.Repin(ctx, c.Caller, row, s.manager.Host.Now())
	if err != nil {
		return row, err
	}
	if refusal != "" {
		return row, problem.New(client.CodeConflict, "schedule %q cannot follow its tags or URLs: %s", row.Name, refusal)
	}
	if pins.Empty() {
		return row, nil
	}
	_, index, err := s.Propose(ctx, c, fsm.CmdRepinSchedule, "", pins)
	if err != nil {
		return row, err
	}
	return s.findSchedule(ctx, c, core.ReadParams{Consistency: "stale", MinIndex: index})
}

func (s *Routes) runSchedule(ctx context.Context, c *core.Call, in *core.NameInput) (*core.Reply[client.Job], error) {
	c.Target = in.Name
	row, err := s.findSchedule(ctx, c, core.ReadParams{})
	if err != nil {
		return nil, err
	}
	if c.Principal != row.Owner && taskspec.UsesHostAccount(&row.Plan) { // the job would be the caller's
		return nil, problem.New(client.CodeForbidden, "schedule %q runs as its owner's host account, so only %s may run it by hand", row.Name, row.Owner)
	}
	if row, err = s.repin(ctx, c, row); err != nil {
		return nil, err
	}
	if p := s.manager.Readmit(c.Caller, row.Plan.Steps); p != nil {
		return nil, p
	}
	owner, err := s.manager.OwnerOfRun(c.Caller, row)
	if err != nil {
		return nil, err
	}
	id, err := s.ChangeID(c, in.Key, row.Ref())
	if err != nil {
		return nil, err
	}
	result, index, err := s.ProposeAs(ctx, &core.Call{Caller: owner}, id, fsm.CmdRunSchedule, row.Ref())
	if err != nil {
		return nil, err
	}
	c.Target = fsm.JobID(result.First).String()
	s.logCommands(c, client.EventCommandSubmitted, &fsm.Job{ID: fsm.JobID(result.First), Owner: owner.Principal, Plan: row.Plan})
	return s.changedJob(ctx, c, index)
}
