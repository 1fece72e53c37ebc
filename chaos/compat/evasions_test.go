package compat

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// evasions are the ways in which a script could accept another result from the new binary.
var evasions = []struct {
	line   *regexp.Regexp
	reason string
}{
	{regexp.MustCompile(`\bRELEASE\b|holdfast (--)?version`), "it must treat every binary alike"},
	{regexp.MustCompile(`\|\|.*\bgrep\b`), "it must accept only one result"},
	{regexp.MustCompile(`(?i)^cp stderr|^(stdout|stderr|grep|[^!].*\bgrep) .*warn`), "a warning is no result"},
	{regexp.MustCompile(`^(\[.*\] +)?(stop|skip)( |$)`), "it must run to its end"},
}

// evasionsOf describes the lines that a new script must not have.
func evasionsOf(s script) (problems []string) {
	for i, line := range strings.Split(s.text, "\n") {
		line = strings.TrimSpace(line)
		for _, e := range evasions {
			if !strings.HasPrefix(line, "#") && e.line.MatchString(line) {
				problems = append(problems, fmt.Sprintf("%s:%d: %s: %s", s.path, i+1, e.reason, line))
			}
		}
	}
	return problems
}

func TestEvasionsAreFound(t *testing.T) {
	for text, evades := range map[string]bool{
		readText(t, "testdata/background-awaited.txtar"): true,
		readText(t, "testdata/key-table-copied.txtar"):   true,
		readText(t, "testdata/late-filter.txtar"):        false,

		"-- run --\ncase $(holdfast version) in":                           true,
		"stdout 'right|Warning'":                                           true,
		"exec sh -c 'if test -s r; then :; else grep killed warnings; fi'": true,
		"cp stderr log":                           true,
		"[linux] stop":                            true,
		"# $RELEASE is empty":                     false,
		"! stderr warning":                        false,
		"! grep warning log":                      false,
		"exec holdfast events --severity warning": false,
		"-- run --\ngrep right r || exit 1":       false,
	} {
		if got := evasionsOf(script{text: text}); (len(got) > 0) != evades {
			t.Errorf("%s: %q", text, got)
		}
	}
}

func TestIndentedEvasionIsFound(t *testing.T) {
	if got := evasionsOf(script{text: "\tstop"}); len(got) != 1 {
		t.Errorf("%q", got)
	}
}
