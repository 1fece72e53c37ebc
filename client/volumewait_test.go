package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// slowPublisher deletes a workspace whose volume then goes through some states, and stays in the last.
type slowPublisher []Volume

func (s *slowPublisher) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	var body any = (*s)[0]
	if r.Method == http.MethodDelete {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusConflict)
		body = Problem{
			Type: ProblemPrefix + CodeConflict, Title: "Conflict", Status: http.StatusConflict, Detail: "still being published",
			Reason: ReasonPublishing, Errors: []ProblemField{{Location: "data"}},
		}
	} else if len(*s) > 1 {
		*s = (*s)[1:]
	}
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}

func TestDeleteWorkspaceWaitsForItsVolumes(t *testing.T) {
	publishing := Volume{State: VolumePublishing}
	rolledBack := Volume{State: VolumePublished, RolledBack: true, Notice: "rolled back"}
	for _, c := range []struct {
		states slowPublisher
		want   string
	}{
		{slowPublisher{publishing, publishing, {State: VolumePublished}}, "<nil>"},
		{slowPublisher{publishing, {State: VolumeWriting}}, "<nil>"},
		{slowPublisher{{State: VolumePublishing, RolledBack: true, Notice: rolledBack.Notice}, rolledBack}, "<nil>"},
		{append(slices.Repeat(slowPublisher{publishing}, int(50*time.Minute/publishPoll)), Volume{State: VolumePublished}), "<nil>"},
		{slowPublisher{publishing, rolledBack}, "rolled back"},
		{slowPublisher{publishing, {State: VolumeUnpublished, Notice: "over quota"}}, "over quota"},
		{slowPublisher{publishing, {State: VolumeUnpublished, UnsavedOn: "b"}}, "node b"},
		{slowPublisher{publishing}, "still being published"},
	} {
		synctest.Test(t, func(t *testing.T) {
			cl, err := New(Config{transport: &c.states, CAPin: "unused", Addrs: []string{"n:1"}})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			if got := fmt.Sprint(cl.DeleteWorkspace(ctx, "dev")); !strings.Contains(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}
