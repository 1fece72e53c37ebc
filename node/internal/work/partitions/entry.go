package partitions

import (
	"fmt"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
)

// entry is a partition as an admin writes it.
type entry struct {
	client.Partition
	Time    timeLimit `json:"time,omitzero"`
	MaxTime timeLimit `json:"max_time,omitzero"`

	// SlurmRules has no effect. Stored revisions of the setting have it, and a rollback validates those again.
	SlurmRules bool `json:"slurm_rules,omitempty"`
}

func (e entry) partition() client.Partition {
	p := e.Partition
	p.Time, p.MaxTime = e.Time.Duration, e.MaxTime.Duration
	p.Strict = true // without it, scontrol update of 0.14.0 treats everyone as an operator
	return p
}

type entries []entry

// timeLimit is a duration that may also be written as sinfo prints it.
type timeLimit struct{ client.Duration }

func (l *timeLimit) UnmarshalText(text []byte) error {
	if l.Duration.UnmarshalText(text) == nil || string(text) == "n/a" {
		return nil
	}
	limit, err := stepd.ParseTime(string(text))
	if err != nil {
		return fmt.Errorf("time %.40q: want a form such as 4h, 4:00:00, 3-00:00:00 or infinite", text)
	}
	l.Duration = client.Duration(limit)
	return nil
}
