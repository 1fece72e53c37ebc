package fsm

import (
	"cmp"
	"slices"
)

const (
	maxSchedules     = 200      // per namespace
	maxScheduleBytes = 16 << 20 // of their specs
)

// What a tick does while an earlier job of its schedule is unfinished.
const (
	OverlapSkip    = "skip"
	OverlapWait    = "wait"
	OverlapReplace = "replace"
	OverlapAllow   = "allow"
)

// ScheduleRules say when a schedule fires. Only the leader evaluates Cron and
// TimeZone, so replicas need not agree on a time zone database.
type ScheduleRules struct {
	Cron     string `cbor:"1,keyasint"`
	TimeZone string `cbor:"2,keyasint"`
	Overlap  string `cbor:"3,keyasint"`
	CatchUp  string `cbor:"4,keyasint"`
}

// Schedule submits a job at each tick.
type Schedule struct {
	Name      string        `cbor:"1,keyasint"`
	Plan      JobPlan       `cbor:"2,keyasint"`
	Rules     ScheduleRules `cbor:"3,keyasint"`
	Owner     string        `cbor:"4,keyasint,omitempty"`
	Confined  bool          `cbor:"5,keyasint,omitempty"` // the owner's credential reached only this namespace
	CreatedAt int64         `cbor:"6,keyasint,omitempty"`
	NextAt    int64         `cbor:"7,keyasint,omitempty"` // the earliest tick not yet handled; 0 while paused
	LastAt    int64         `cbor:"8,keyasint,omitempty"`
	LastJob   JobID         `cbor:"9,keyasint,omitempty"`
	Skipped   string        `cbor:"10,keyasint,omitempty"` // why the tick at LastAt submitted no job

	// After the time was set back: the ticks from RanFrom to RanTo have run already, and the
	// leader has yet to set NextAt to the first tick after ReplanAfter, unless that is 0.
	RanFrom     int64 `cbor:"56,keyasint,omitempty"`
	RanTo       int64 `cbor:"57,keyasint,omitempty"`
	ReplanAfter int64 `cbor:"58,keyasint,omitempty"`

	Follows     []int `cbor:"29,keyasint,omitempty"` // the steps whose image's tag is looked up at each tick
	FailedTicks int   `cbor:"30,keyasint,omitempty"` // in a row: they were refused or missed, or their jobs failed

	// With a Source, the job is planned again for each tick.
	Source     *ScheduleSource `cbor:"330,keyasint,omitempty"`
	PlannedFor int64           `cbor:"331,keyasint,omitempty"` // the tick of Plan
}

func (s *Schedule) featureLevel() uint32 {
	rewound := s.RanFrom != 0 || s.RanTo != 0 || s.ReplanAfter != 0
	followsURLs := s.Source != nil || s.PlannedFor != 0
	return max(s.Plan.featureLevel(), levelIf(followsURLs, FollowURLsLevel), levelIf(rewound, clocks.Level), levelIf(len(s.Follows) > 0 || s.FailedTicks != 0, SteeringLevel))
}

// Key returns the schedule's key in Schedules.
func (s Schedule) Key() string { return s.Plan.Namespace + "/" + s.Name }

// Ref identifies the schedule, and no later one of the same name.
func (s Schedule) Ref() ScheduleRef { return ScheduleRef{s.Key(), s.CreatedAt} }

// UnfinishedJob returns the schedule's oldest unfinished job, or 0.
func (s Schedule) UnfinishedJob(r Reader) JobID {
	for a := range activeJobs.Scan(r, s.Plan.Namespace+"/", "") {
		if a.Schedule != s.Name {
			continue
		}
		if j, _ := Jobs.Get(r, a.ID.Key()); j.Owner == s.Owner { // someone else may have used the name before
			return a.ID
		}
	}
	return 0
}

func (s *Schedule) validate() error {
	return cmp.Or(validateDNSLabel("schedule", s.Name), s.Plan.Validate())
}

// Schedules holds the schedules of all namespaces.
var Schedules = DefineTable(Table[Schedule]{Name: "schedules", Section: 144, Level: 2, Namespaced: true, Key: Schedule.Key, Refs: Schedule.addRefs})

// CmdCreateSchedule stores a Schedule for the command's principal.
var CmdCreateSchedule = DefineCommand(145, "create_schedule", 2, func(tx *Tx, s *Schedule) Result {
	if _, ok := Schedules.Get(tx, s.Key()); ok {
		return refuse(CodeExists, "schedule %q already exists: delete it first, or choose another name", s.Name)
	}
	s.Owner, s.CreatedAt = tx.Principal(), tx.Now()
	return tx.addSchedule(s)
})

func (m *machine) addSchedule(s *Schedule) Result {
	all, bytes := append(Schedules.List(m, s.Plan.Namespace+"/"), *s), 0
	for _, other := range all {
		for _, step := range other.Plan.Steps {
			bytes += len(step.Spec) + step.joinBytes()
		}
	}
	if len(all) > maxSchedules || bytes > maxScheduleBytes {
		return refuse(CodeConflict, "a namespace has at most %d schedules with %d MiB of specs: delete some", maxSchedules, maxScheduleBytes>>20)
	}
	Schedules.Put(m, *s)
	return m.planFitsNamespace(&s.Plan)
}

// ScheduleRef names a schedule in a command.
type ScheduleRef struct {
	Key       string `cbor:"1,keyasint"`
	CreatedAt int64  `cbor:"2,keyasint"`
}

func (m *machine) findSchedule(ref ScheduleRef) (Schedule, Result) {
	if s, ok := Schedules.Get(m, ref.Key); ok && s.Ref() == ref {
		return s, Result{}
	}
	return Schedule{}, refuse(CodeNotFound, "schedule %q does not exist: see holdfast schedule list", ref.Key)
}

// ChangeSchedule deletes a schedule, resumes it at a tick, or else pauses it.
type ChangeSchedule struct {
	Ref      ScheduleRef `cbor:"1,keyasint"`
	Delete   bool        `cbor:"2,keyasint,omitempty"`
	ResumeAt int64       `cbor:"3,keyasint,omitempty"`
}

// CmdChangeSchedule applies a ChangeSchedule.
var CmdChangeSchedule = DefineCommand(146, "change_schedule", 2, func(tx *Tx, c *ChangeSchedule) Result {
	s, r := tx.findSchedule(c.Ref)
	switch {
	case r.Code != OK:
	case c.Delete:
		dropHold(tx, s.Plan.Namespace, HeldSchedule, s.Name)
		Schedules.Delete(tx, s.Key())
	case c.ResumeAt != 0 && s.NextAt != 0: // not paused
	case c.ResumeAt != 0 && c.ResumeAt <= s.LastAt:
		return refuse(CodeUnavailable, "schedule %q fired meanwhile: try again", s.Name)
	default:
		s.NextAt = c.ResumeAt
		Schedules.Put(tx, s)
	}
	return r
})

// FireSchedule handles the tick at At and moves NextAt from Due to Next. The
// comparison with Due makes each tick fire once, however many leaders propose it.
type FireSchedule struct {
	Ref  ScheduleRef `cbor:"1,keyasint"`
	Due  int64       `cbor:"2,keyasint"`
	At   int64       `cbor:"3,keyasint"`
	Next int64       `cbor:"4,keyasint"`
	Skip string      `cbor:"5,keyasint,omitempty"` // a reason to submit no job
}

// CmdFireSchedule applies a FireSchedule. A stale one has no effect.
var CmdFireSchedule = DefineCommand(147, "fire_schedule", 2, func(tx *Tx, c *FireSchedule) Result {
	s, r := tx.findSchedule(c.Ref)
	if _, held := s.Hold(tx); held || r.Code != OK || s.NextAt != c.Due || s.ReplanAfter != 0 {
		return Result{}
	}
	if s.Source != nil && c.Skip == "" && s.PlannedFor != c.At { // a change came between; the leader plans again
		return Result{}
	}
	s.NextAt, s.LastAt, s.Skipped = c.Next, c.At, c.Skip
	failed := c.Skip != ""
	if s.RanTo != 0 && s.RanFrom <= c.At && c.At <= s.RanTo {
		s.Skipped = "it already ran while the cluster's time was ahead"
	}
	if s.mayRepeatTick(tx, c.At) {
		s.Skipped = "the cluster that made the restored backup may have run it; if not, use 'holdfast schedule run'"
	}
	plan, refusal := tx.planOfTick(&s)
	if refusal.Code != OK && s.Skipped == "" {
		s.Skipped, failed = refusal.Detail, true
	}
	if earlier, ok := tx.editJob(s.UnfinishedJob(tx)); ok && s.Skipped == "" {
		switch s.Rules.Overlap {
		case OverlapWait:
			return Result{}
		case OverlapSkip:
			s.Skipped = "job " + earlier.ID.String() + " had not finished"
		case OverlapReplace:
			tx.cancelJob(earlier, "replaced by the next tick of schedule "+s.Name)
		}
	}
	if s.Skipped == "" {
		r := tx.submitJob(Job{Owner: s.Owner, Plan: plan, Schedule: s.Name, ScheduledAt: c.At})
		s.LastJob, s.Skipped = cmp.Or(JobID(r.First), s.LastJob), r.Detail
		failed = r.Code != OK
	}
	if failed && tx.cluster.Level >= SteeringLevel {
		s.FailedTicks++
	}
	Schedules.Put(tx, s)
	return Result{}
})

// ReplanSchedule moves the NextAt of a schedule with ReplanAfter from Due to Next, if that is earlier.
type ReplanSchedule struct {
	Ref  ScheduleRef `cbor:"1,keyasint"`
	Due  int64       `cbor:"2,keyasint"`
	Next int64       `cbor:"3,keyasint"`
}

// CmdReplanSchedule applies a ReplanSchedule. A schedule that was paused or changed meanwhile keeps its NextAt.
var CmdReplanSchedule = DefineCommand(58, "replan_schedule", clocks.Level, func(tx *Tx, c *ReplanSchedule) Result {
	s, r := tx.findSchedule(c.Ref)
	if r.Code != OK || s.ReplanAfter == 0 {
		return Result{}
	}
	if s.NextAt == c.Due {
		s.NextAt = min(c.Due, c.Next)
	}
	s.ReplanAfter = 0
	Schedules.Put(tx, s)
	return Result{}
})

// UpdateSchedule replaces a schedule's rules and, if Plan is set, its job. The principal
// then becomes the owner, so that nobody's command runs with another's rights.
type UpdateSchedule struct {
	Ref      ScheduleRef   `cbor:"1,keyasint"`
	Rules    ScheduleRules `cbor:"2,keyasint"`
	NextAt   int64         `cbor:"3,keyasint,omitempty"` // 0 keeps the next tick
	Plan     *JobPlan      `cbor:"4,keyasint,omitempty"`
	Confined bool          `cbor:"5,keyasint,omitempty"`
	Follows  *[]int        `cbor:"29,keyasint,omitempty"` // of Plan; a pointer, so that the struct stays comparable

	Source *ScheduleSource `cbor:"330,keyasint,omitempty"` // of Plan
}

func (c *UpdateSchedule) featureLevel() uint32 {
	return max(levelIf(c.Follows != nil, SteeringLevel), levelIf(c.Source != nil, FollowURLsLevel))
}

// CmdUpdateSchedule applies an UpdateSchedule. A paused schedule stays paused.
var CmdUpdateSchedule = DefineCommand(151, "update_schedule", 3, func(tx *Tx, c *UpdateSchedule) Result {
	s, r := tx.findSchedule(c.Ref)
	if r.Code != OK {
		return r
	}
	if s.Rules = c.Rules; s.NextAt != 0 && c.NextAt != 0 {
		if s.NextAt = c.NextAt; c.NextAt <= s.LastAt {
			return refuse(CodeUnavailable, "schedule %q fired meanwhile: try again", s.Name)
		}
	}
	if c.Plan != nil {
		if err := c.Plan.Validate(); err != nil || c.Plan.Namespace != s.Plan.Namespace {
			return refuse(CodeInvalid, "the new job of schedule %q is invalid or in another namespace", s.Name)
		}
		s.FailedTicks = 0
		s.Source, s.PlannedFor = c.Source, 0
		s.Follows = nil
		if c.Follows != nil {
			s.Follows = *c.Follows
		}
		if s.Plan, s.Confined = *c.Plan, c.Confined; s.Owner != tx.Principal() {
			s.Owner, s.CreatedAt = tx.Principal(), tx.Now()
		}
	}
	Schedules.Delete(tx, s.Key())
	return tx.addSchedule(&s)
})

// CmdRunSchedule submits a schedule's job at once, for the command's principal. Result.First is its ID.
var CmdRunSchedule = DefineCommand(152, "run_schedule", 3, func(tx *Tx, ref *ScheduleRef) Result {
	s, r := tx.findSchedule(*ref)
	if r.Code != OK {
		return r
	}
	if earlier := s.UnfinishedJob(tx); earlier != 0 && s.Rules.Overlap != OverlapAllow {
		return unfinishedJob(earlier)
	}
	plan, r := tx.planOfTick(&s)
	if r.Code != OK {
		return r
	}
	r = tx.submitJob(Job{Owner: tx.Principal(), Plan: plan, Schedule: s.Name, ScheduledAt: tx.Now()})
	s.LastJob, s.Skipped = JobID(r.First), ""
	Schedules.Put(tx, s)
	return r
})

// FailedTicksProblem is how many ticks of a schedule must fail in a row to be a problem in the status.
const FailedTicksProblem = 3

// countTick tells a finished job's schedule how it has ended. A cancelled job says nothing.
func (m *machine) countTick(j *Job) {
	if j.Schedule == "" || j.State == Cancelled || m.cluster.Level < SteeringLevel {
		return
	}
	s, exists := Schedules.Get(m, j.Plan.Namespace+"/"+j.Schedule)
	if !exists || j.SubmittedAt < s.CreatedAt { // it is of an earlier schedule of that name
		return
	}
	s.FailedTicks++
	if j.State == Succeeded {
		s.FailedTicks = 0
	}
	Schedules.Put(m, s)
}

// StepImage is what the tag of a step's image names now.
type StepImage struct {
	Step      int      `cbor:"1,keyasint,omitempty"`
	Image     Image    `cbor:"2,keyasint"`
	Abilities []string `cbor:"3,keyasint,omitempty"` // of the step's shape, which include the image's architecture
}

// ScheduleSource is a schedule's job as it was submitted.
type ScheduleSource struct {
	Job   string   `cbor:"1,keyasint"`           // a blob with its JSON
	Blobs []string `cbor:"2,keyasint,omitempty"` // those that it names and that its plan does not keep
}

// TickPlan is the plan of one tick.
type TickPlan struct {
	At     int64   `cbor:"1,keyasint"`
	Source string  `cbor:"2,keyasint"` // the ScheduleSource.Job that it was made from
	Plan   JobPlan `cbor:"3,keyasint"`
}

// RepinSchedule gives the steps that follow a tag its present image, or a schedule with a Source a new plan.
type RepinSchedule struct {
	Ref    ScheduleRef `cbor:"1,keyasint"`
	Images []StepImage `cbor:"2,keyasint"`
	Tick   *TickPlan   `cbor:"330,keyasint,omitempty"`
}

// Empty reports whether the command would change nothing.
func (c *RepinSchedule) Empty() bool { return len(c.Images) == 0 && c.Tick == nil }

func (c *RepinSchedule) featureLevel() uint32 {
	if c.Tick != nil && slices.ContainsFunc(c.Tick.Plan.Steps, isLate) {
		return LateStepLevel
	}
	if c.Tick != nil && slices.ContainsFunc(c.Tick.Plan.Steps, hasServices) {
		return ServiceStepLevel
	}
	if c.Tick != nil && slices.ContainsFunc(c.Tick.Plan.Steps, needsSlurmLevel) {
		return SlurmLevel
	}
	return levelIf(c.Tick != nil, FollowURLsLevel)
}

// CmdRepinSchedule refuses with CodeUnavailable if the schedule's job was replaced meanwhile.
var CmdRepinSchedule = DefineCommand(30, "repin_schedule", SteeringLevel, func(tx *Tx, c *RepinSchedule) Result {
	s, r := tx.findSchedule(c.Ref)
	if r.Code != OK {
		return r
	}
	replaced := refuse(CodeUnavailable, "schedule %q was changed meanwhile: try again", s.Name)
	if c.Tick != nil {
		if s.Source == nil || s.Source.Job != c.Tick.Source || s.Plan.Namespace != c.Tick.Plan.Namespace {
			return replaced
		}
		s.Plan, s.PlannedFor = c.Tick.Plan, c.Tick.At
	}
	s.Plan.Steps = slices.Clone(s.Plan.Steps)
	for _, pin := range c.Images {
		if !slices.Contains(s.Follows, pin.Step) || uint(pin.Step) >= uint(len(s.Plan.Steps)) {
			return replaced
		}
		spec := s.Plan.Steps[pin.Step].Template()
		if spec.Image == nil || spec.Image.Name != pin.Image.Name || spec.Image.Secret != pin.Image.Secret {
			return replaced
		}
		spec.Image, spec.Shape.Abilities = &pin.Image, pin.Abilities
		s.Plan.Steps[pin.Step].Spec, _ = Marshal(spec) // it was decoded from CBOR
	}
	if err := s.Plan.Validate(); err != nil {
		return refuse(CodeInvalid, "%v", err)
	}
	Schedules.Put(tx, s)
	return Result{}
})
