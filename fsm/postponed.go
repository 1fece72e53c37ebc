package fsm

import "time"

// PostponeLevel is the feature level from which an attempt can be postponed.
const PostponeLevel = 8

// The pause before the next attempt doubles with each one. The longest is how late a task
// notices that its wait is over.
const (
	firstPostponement = time.Second
	lastPostponement  = 30 * time.Second
)

// PostponeAttempt returns a task to the queue because something outside the cluster, such as
// a registry, keeps its command from starting. That is neither a failure nor a loss, and
// the time counts against the queue timeout.
type PostponeAttempt struct {
	Task    TaskID `cbor:"1,keyasint"`
	Attempt uint32 `cbor:"2,keyasint"`
	Message string `cbor:"3,keyasint"` // what the task waits for
}

func (c *PostponeAttempt) validate() error {
	return validateText("message", c.Message, 1, MaxMessageBytes)
}

// CmdPostponeAttempt applies PostponeAttempt. It does nothing if the attempt has ended.
var CmdPostponeAttempt = DefineCommand(71, "postpone_attempt", PostponeLevel, func(m *Tx, c *PostponeAttempt) Result {
	t := m.tasks.get(c.Task)
	if t == nil || t.state != Running || t.attempt != c.Attempt {
		return Result{}
	}
	m.touch(t)
	m.supersede(t, true)
	t.result = &AttemptResult{Reason: EndPostponed, Message: c.Message}
	t.waited += int64(durationBetween(t.startedAt, m.now))
	pause := int64(min(backoff(firstPostponement, t.attempt), lastPostponement))
	if limit := int64(t.shape.QueueTimeout); limit > 0 {
		if t.waited >= limit {
			m.finish(t, Expired, EndQueueTimeout)
			return Result{}
		}
		pause = min(pause, limit-t.waited)
	}
	t.waited += pause // a pause before a retry is not counted otherwise
	m.requeue(t, m.now+pause)
	return Result{}
})

// Postponed says what the task was waiting for when its last attempt was postponed, or is "".
func (v *TaskView) Postponed() string {
	if v.Result == nil || v.Result.Reason != EndPostponed {
		return ""
	}
	return v.Result.Message
}
