package formation

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// scripted has the candidate at a, an idle server at b, and a series of responses at c.
type scripted struct {
	a, b Status
	c    []Response
}

func (s *scripted) Survey(context.Context) []Response {
	c := s.c[0]
	c.Addr = "c"
	s.c = s.c[1:]
	return []Response{{Addr: "a", Status: s.a}, {Addr: "b", Status: s.b}, c}
}

func (s *scripted) Join(_ context.Context, addr string) error { return errors.New("joins " + addr) }
func (s *scripted) Found(context.Context) error               { return errors.New("founds") }

func TestCandidateSaysWhyItWaits(t *testing.T) {
	idle := func(process uint64) Status { return NewCandidate(process, []string{"c", "a", "b"}).Status() }
	hasTried := idle(7)
	hasTried.Attempts++
	for want, script := range map[string]scripted{
		"founds":                 {idle(5), idle(6), []Response{{Status: idle(7)}, {Status: idle(7)}}},
		"joins b":                {idle(5), Status{Cluster: "x"}, []Response{{Err: errFault}}},
		"c has not said":         {idle(5), idle(6), []Response{{Err: errFault}}},
		"c is about to":          {idle(5), idle(6), []Response{{Status: idle(1)}}},
		"c did not confirm":      {idle(5), idle(6), []Response{{Status: idle(7)}, {Status: hasTried}}},
		"b and c lead to":        {idle(5), idle(6), []Response{{Status: idle(6)}}},
		"the same list":          {idle(5), idle(6), []Response{{Status: NewCandidate(7, []string{"c", "d"}).Status()}}},
		"is not among the peers": {idle(8), idle(6), []Response{{Status: idle(7)}}},
		"different clusters":     {idle(5), Status{Cluster: "x"}, []Response{{Status: Status{Cluster: "y"}}}},
	} {
		got := fmt.Sprint(NewCandidate(5, names).Try(t.Context(), &script))
		if !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// discovering has the candidate as its only peer, and a series of lookups.
type discovering struct {
	scripted
	lookups [][]Response
}

func (d *discovering) Survey(context.Context) []Response {
	survey := []Response{{Addr: "a", Status: d.a}}
	for i, r := range d.lookups[0] {
		r.Addr, r.Discovered = fmt.Sprint("ip", i), true
		survey = append(survey, r)
	}
	d.lookups = d.lookups[1:]
	return survey
}

// guards P18
func TestDiscoveredServersCanOnlyObject(t *testing.T) {
	peers := []string{"a"}
	self, other := Response{Status: NewCandidate(5, peers).Status()}, Response{Status: NewCandidate(1, names).Status()}
	for want, lookups := range map[string][][]Response{
		"founds":                       {{self, other}, {self, other}},
		"joins ip1":                    {{self, {Status: Status{Cluster: "x"}}}},
		"ip1 has not said":             {{self, {Err: errFault}}},
		"ip1 is founding or joining":   {{self, {Status: Status{Process: 1, Busy: true}}}},
		"does not lead to this server": {{other}},
		"have changed":                 {{self}, {self, other}},
		"ip1 did not confirm":          {{self, other}, {self, {Status: Status{Cluster: "x"}}}},
	} {
		got := fmt.Sprint(NewCandidate(5, peers).Try(t.Context(), &discovering{scripted{a: self.Status}, lookups}))
		if !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
