package slurm

import (
	"errors"
	"strings"
	"testing"
)

func TestInputVariablesCountInAStrictPartition(t *testing.T) {
	for _, c := range []struct{ variables, given, want, warning string }{
		{"SLURM_NTASKS=2", "", "1", "ignores SLURM_NTASKS:"},
		{"SLURM_NTASKS=2", "-n 3", "3", ""},
		{"SLURM_NPROCS=4 SLURM_NTASKS=2", "-p gpu", "2", ""},
		{"SLURM_NTASKS=2", "-p gpu -n 3", "3", ""},
		{"SLURM_NTASKS=2 SLURM_PARTITION=gpu", "", "2", ""},
		{"SLURM_NTASKS=2 SLURM_PARTITION=gpu", "-p batch", "1", "ignores SLURM_NTASKS:"},
		{"SLURM_LABELIO=0 SLURM_JOB_NAME=", "", "1", ""},
		{"SLURM_LABELIO=", "", "1", "ignores SLURM_LABELIO:"},
	} {
		s, _ := submission("")
		s.Script, s.Interactive, s.Arguments, s.Cluster.Partitions[1].Strict = nil, true, []string{"true"}, true
		s.Options, _, _ = NewParser(SrunOptions).Parse(strings.Fields(c.given), false)
		s.SlurmsReading = WithInputVariables(nil, s.Options, func(name string) (string, bool) {
			_, rest, isSet := strings.Cut(c.variables, name+"=")
			value, _, _ := strings.Cut(rest, " ")
			return value, isSet
		})
		job, _, err := s.Job()
		if err != nil {
			t.Fatal(err)
		}
		warnings := strings.Join(s.Cautions, "\n")
		if got := job.Steps[0].Env["SLURM_NTASKS"]; got != c.want || (warnings == "") != (c.warning == "") || !strings.Contains(warnings, c.warning) {
			t.Errorf("%+v: %s tasks, %q", c, got, warnings)
		}
	}
}

func TestWhatSlurmWouldRefuseIsRefusedOnlyInAStrictPartition(t *testing.T) {
	refusal := errors.New("it is no script")
	for _, strict := range []bool{false, true} {
		s, _ := submission("true")
		s.Cluster.Partitions[0].Strict, s.SlurmsReading = strict, &Reading{Err: refusal}
		if _, _, err := s.Job(); errors.Is(err, refusal) != strict {
			t.Errorf("strict %t: %v", strict, err)
		}
	}
}
