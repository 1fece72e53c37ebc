package partitions

import (
	"fmt"
	"slices"

	"holdfast/client"
	"holdfast/client/units"
	"holdfast/fsm"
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
	p.SlurmRules = p.SlurmRules || p.Strict // also for clients that do not know strict
	return p
}

type entries []entry

// FeatureLevel keeps from older servers what they would ignore, or could not read.
func (list entries) FeatureLevel() uint32 {
	if slices.ContainsFunc(list, func(e entry) bool { return e.Strict }) {
		return fsm.StrictSlurmLevel
	}
	for _, e := range list {
		if e.Time.slurmForm || e.MaxTime.slurmForm || e.Tmp != "" || e.TimeZone != "" || e.SlurmRules || e.Containers || e.JobSocket != nil {
			return fsm.SlurmLevel
		}
	}
	return fsm.BaseFeatureLevel
}

// timeLimit is a duration that may also be written as sinfo prints it.
type timeLimit struct {
	client.Duration
	slurmForm bool
}

func (l *timeLimit) UnmarshalText(text []byte) error {
	l.slurmForm = l.Duration.UnmarshalText(text) != nil
	if !l.slurmForm || string(text) == "n/a" {
		return nil
	}
	limit, err := units.ParseSlurmTime(string(text))
	if err != nil {
		return fmt.Errorf("time %.40q: want a form such as 4h, 4:00:00, 3-00:00:00 or infinite", text)
	}
	l.Duration = client.Duration(limit)
	return nil
}
