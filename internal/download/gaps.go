package download

import (
	"cmp"
	"fmt"
	"strings"

	"holdfast/client"
)

// Outcome is what a job's task contributes to a download.
type Outcome uint8

// The outcomes.
const (
	// Missing is for a task that has not succeeded. What it has left is never copied, since it would pass for a result.
	Missing Outcome = iota
	// Expired is for one that has succeeded, and has no stored outputs. If its step declares some, the download is incomplete.
	Expired
	// Stored is for one whose outputs are copied.
	Stored
)

// OutcomeOf takes a task from client.JobOutputs.
func OutcomeOf(t client.JobTask) Outcome {
	switch {
	case t.State != "succeeded":
		return Missing
	case t.Outputs == nil:
		return Expired
	}
	return Stored
}

// MaxNamedGaps bounds the names in one message.
const MaxNamedGaps = 10

// Gap is an element of a job that is Missing.
type Gap struct {
	Name  string // as the user knows it
	State string // of its task; "" if it has none yet
}

// NameGaps lists the first gaps with their states, and counts the rest of a total.
func NameGaps(gaps []Gap, total int) string {
	var names []string
	for _, gap := range gaps[:min(len(gaps), MaxNamedGaps)] {
		names = append(names, fmt.Sprintf("%s (%s)", gap.Name, cmp.Or(gap.State, "not started")))
	}
	text := strings.Join(names, ", ")
	if more := total - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
