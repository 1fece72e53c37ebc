package workload

import (
	"strings"
	"testing"
)

func TestCountFindsWrongNumbers(t *testing.T) {
	for name, c := range map[string]struct {
		before count
		got    reading
		wrong  string
	}{
		"the next":                   {count{last: 4}, reading{number: 5, line: 5}, ""},
		"a lost request":             {count{last: 4, unanswered: 2}, reading{number: 5, line: 5}, ""},
		"lost responses":             {count{last: 4, unanswered: 2}, reading{number: 7, line: 7}, ""},
		"an older image":             {count{last: 4, unanswered: 2}, reading{number: 4, line: 4}, "went back"},
		"a request that ran twice":   {count{last: 4}, reading{number: 6, line: 6}, "at most 5 requests"},
		"an image on the wrong file": {count{last: 4}, reading{number: 5, line: 3}, "different moments"},
	} {
		err := c.before.advance(c.got)
		if (err == nil) != (c.wrong == "") || err != nil && !strings.Contains(err.Error(), c.wrong) {
			t.Errorf("%s: %v, want %q", name, err, c.wrong)
		}
		if c.before != (count{last: c.got.number}) {
			t.Errorf("%s: the client goes on with %+v", name, c.before)
		}
	}
}

func TestLostCounterNeedsACauseAndANotice(t *testing.T) {
	for name, c := range map[string]struct {
		graceful  bool
		notice    string
		violation bool
	}{
		"announced after a crash": {false, "its node was lost", false},
		"silent after a crash":    {false, "", true},
		"announced without cause": {true, "its node shut down", true},
	} {
		one := counter{Counters: &Counters{graceful: c.graceful}}
		one.lost("a pause", c.notice)
		if violated := len(one.violations) > 0; violated != c.violation || (one.announced == 1) == violated {
			t.Errorf("%s: violations %q, %d announced", name, one.violations, one.announced)
		}
	}
}
