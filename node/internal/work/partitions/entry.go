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
}

func (e entry) partition() client.Partition {
	p := e.Partition
	p.Time, p.MaxTime = e.Time.Duration, e.MaxTime.Duration
	p.SlurmRules, p.Strict = true, true // so that a client of 0.13.0 builds jobs that follow Slurm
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
