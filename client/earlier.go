package client

import "time"

// EarlierAttempts describes the attempts before a task's latest. Output reads what each wrote.
type EarlierAttempts struct {
	Resumed        bool             `json:"resumed,omitempty" doc:"The latest attempt may have continued their work, from a checkpoint, a volume or a mount"`
	Attempts       []EarlierAttempt `json:"attempts,omitempty" doc:"The last 32 whose command may have begun, oldest first"`
	UnlistedBefore int              `json:"unlisted_before,omitempty" doc:"Attempts with lower numbers are not on record"`
}

// EarlierAttempt is an attempt after which its task returned to the queue.
type EarlierAttempt struct {
	Attempt   int       `json:"attempt"`
	Node      string    `json:"node"`
	StartedAt time.Time `json:"started_at"`
	EndedAt   time.Time `json:"ended_at"`
	Reason    string    `json:"reason" doc:"How it ended, as in a task's result"`

	Unreported      bool  `json:"unreported,omitempty" doc:"Its node did not report its end, so its sizes are unknown"`
	MemoryPeakBytes int64 `json:"memory_peak_bytes,omitempty"`
	StdoutBytes     int64 `json:"stdout_bytes,omitempty"`
	StderrBytes     int64 `json:"stderr_bytes,omitempty"`
	Truncated       bool  `json:"truncated,omitempty" doc:"It wrote more output than was kept"`
}
