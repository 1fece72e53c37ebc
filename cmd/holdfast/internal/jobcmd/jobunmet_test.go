package jobcmd

import (
	"slices"
	"testing"

	"holdfast/client"
)

func TestUnmetNeedsOfAnOlderServer(t *testing.T) {
	j := &client.Job{Steps: []client.JobStep{{Name: "j9"}}}
	for reason, want := range map[string][]client.UnmetNeed{
		"it needs job j2, which was cancelled":                                   {{Kind: "job", Name: "j2", State: "failed"}},
		"it needs task t7, which failed":                                         {{Kind: "task", Name: "t7", State: "failed"}},
		"it needs job j2, which is no longer retained":                           {{Kind: "job", Name: "j2"}},
		"the task of the same index that one of its tasks needs did not succeed": {{Kind: "job", Name: "j2", State: "failed"}},
		"it needs j2, j9": nil, // it still waits
		"exit code 3":     nil,
	} {
		if got := unmetNeeds(j, client.JobStep{Reason: reason, Needs: []string{"j2", "j9"}}); !slices.Equal(got, want) {
			t.Errorf("%s: %+v", reason, got)
		}
	}
}
