package stepd

import "time"

// RecordPrefix starts a line in which the node gives the supervisor a Record in JSON. The first follows
// the payload. Another comes unasked after each change, and one comes before the answer to AskRecord.
const RecordPrefix = "\x00record "

// Record has the facts about a running job that its variables lack, or that can change.
type Record struct {
	SubmittedAt time.Time `json:"submitted_at"`
	StartedAt   time.Time `json:"started_at"`
	Node        string    `json:"node"` // its display name
	CPUMillis   int       `json:"cpu_millis"`
	MemoryBytes int64     `json:"memory_bytes"`
	MaxParallel int       `json:"max_parallel,omitempty"` // of its array, when the job started

	Priority int           `json:"priority"`
	Limit    time.Duration `json:"limit,omitempty"`
	// Deadline is when the job gets SIGTERM, in Unix seconds, or 0. A suspension postpones it.
	Deadline int64 `json:"deadline,omitempty"`
}
