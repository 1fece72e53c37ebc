package slurm

import (
	"slices"
	"strings"

	"holdfast/sandbox/supervisor"
)

// Reading is what Slurm makes of a call that has another meaning outside strict partitions.
type Reading struct {
	Options    Options
	Script     *Script
	Err        error  // Slurm would refuse it
	Difference string // for a warning, if it is not taken
}

// chooseReading takes Slurm's if either reading names a strict partition, since the two may name different ones.
func (s *Submission) chooseReading() (cautions []string, err error) {
	r := s.SlurmsReading
	switch {
	case r == nil:
		return nil, nil
	case !s.namesStrict(s.Options) && (r.Err != nil || !s.namesStrict(r.Options)):
		return []string{r.Difference + ", or choose a strict partition"}, nil
	case r.Err != nil:
		return nil, r.Err
	}
	s.Options, s.Script = r.Options, r.Script
	return nil, nil
}

func (s *Submission) namesStrict(options Options) bool {
	list := options.Value("partition")
	if list == "" {
		return s.Cluster.Partitions[0].Strict
	}
	for _, p := range s.Cluster.Partitions {
		if p.Strict && slices.Contains(strings.Split(list, ","), p.Name) {
			return true
		}
	}
	return false
}

// WithInputVariables returns Slurm's reading of a call of srun outside a job, or nil if no variable changes it.
func WithInputVariables(defaults, given Options, lookup func(string) (string, bool)) *Reading {
	var options Options
	var names []string
	for _, input := range supervisor.JobInputs(lookup) {
		if given.Has(input.Option) {
			continue
		}
		o := Option{Name: input.Option, Value: input.Value, Where: input.Variable}
		if o.Value == "" {
			o.Value = noValue
		}
		options, names = append(options, o), append(names, input.Variable)
	}
	if len(options) == 0 {
		return nil
	}
	return &Reading{Options: slices.Concat(defaults, options, given), Difference: "srun ignores " + strings.Join(names, ", ") + ": pass options instead"}
}
