package fsm

import "slices"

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

func (c *RepinSchedule) featureLevel() uint32 { return levelIf(c.Tick != nil, FollowURLsLevel) }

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
