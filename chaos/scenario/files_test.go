package scenario

import (
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/check"
	"holdfast/chaos/history"
)

const withFiles = "cluster: {workers: 1}\nworkload: {files: {tasks: 1, output_mib: 1}}\n"

func TestFilesAreValidated(t *testing.T) {
	for text, want := range map[string]string{
		"workload: {files: {tasks: 1, output_mib: 1}}":         "needs cluster.workers",
		"cluster: {worker_link: {mbit: 5}}":                    "needs cluster.workers",
		"cluster: {workers: 1}\nworkload: {files: {tasks: 1}}": "give tasks with",
		"cluster: {server_link: {mbit: -1}}":                   "server_link.mbit",
		"cluster: {server_link: {delay: 2s}}":                  "server_link.delay",
		"bounds: {sent_ratio: 1.3}":                            "need workload.files",
		withFiles + "bounds: {sent_ratio: 0.3}":                "at least 1",
		withFiles + "tiers: [sim]":                             "only tier live",
	} {
		_, err := Parse([]byte("name: a\nabout: b\n" + text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestFilesNeedTheLiveSwitch(t *testing.T) {
	s, err := Parse([]byte("name: a\nabout: b\n" + withFiles))
	if err != nil || !slices.Equal(s.Tiers, []Tier{Live}) || !slices.Contains(s.Needs(), NeedSwitch) {
		t.Errorf("tiers %v, needs %v: %v", s.Tiers, s.Needs(), err)
	}
}

func TestMissedBoundFailsTheRun(t *testing.T) {
	tally := Tally{Missed: []string{"too slow"}}
	if code := tally.Code(check.CodeHeld, &history.Run{}); code != check.CodeBound || !slices.Contains(tally.Why, "too slow") {
		t.Errorf("code %d: %q", code, tally.Why)
	}
}
