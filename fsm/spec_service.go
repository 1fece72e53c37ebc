package fsm

// MaxServices bounds Spec.Services.
const MaxServices = 16

// Service is a grant of one TCP port of another sandbox in the same namespace. Names are reused, so
// the submission fixes which one the target is, in one of Step, CreatedAt and Task.
type Service struct {
	Name   string `cbor:"1,keyasint"` // the host name in the sandbox, in lower case
	Target string `cbor:"2,keyasint"` // a step's or a workspace's name, or a task's ID
	Port   uint16 `cbor:"3,keyasint"`

	Step      bool   `cbor:"4,keyasint,omitempty"` // it is a step of the same job
	CreatedAt int64  `cbor:"5,keyasint,omitempty"` // it is the workspace whose Original has this CreatedAt
	Task      TaskID `cbor:"6,keyasint,omitempty"` // it is this task, during Attempt
	Attempt   uint32 `cbor:"7,keyasint,omitempty"`
}

// Bound reports whether the target has been fixed.
func (s Service) Bound() bool { return s.Step || s.CreatedAt != 0 || s.Task != 0 }
