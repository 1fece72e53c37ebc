package featuretest

import (
	"io"
	"log"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
)

func TestScheduleFollowsItsTag(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	n := secretCluster(t, 1)[0]
	c, ctx := n.Admin, t.Context()
	mirror := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer mirror.Close()
	blobSetting(t, n, "images.mirrors", map[string]string{"docker.io": mirror.URL})
	push := func(version string) (digest string) {
		image := imageWithShell(t, runtime.GOARCH, version)
		secretOK(t, remote.Push(accessMust(name.NewTag(mirror.Listener.Addr().String()+"/library/app:1"))(t), image))
		return accessMust(image.Digest())(t).String()
	}
	first := push("first")
	job := client.JobSpec{Steps: []client.StepSpec{{TaskSpec: client.TaskSpec{Image: "app:1", Command: []string{"exit 1"}}}}}
	for _, spec := range []client.ScheduleSpec{{Name: "pinned"}, {Name: "follows", FollowTags: true}} {
		spec.Cron, spec.Job = "@every 1s", job
		if s := accessMust(c.CreateSchedule(ctx, spec))(t); s.FollowTags != spec.FollowTags || s.PinsImages == spec.FollowTags {
			t.Errorf("%+v", s)
		}
	}
	latestImage := func(schedule string) string {
		state := secretHost(n).State
		s, _ := fsm.Schedules.Get(state, fsm.DefaultNamespace+"/"+schedule)
		if j, ok := fsm.Jobs.Get(state, s.LastJob.Key()); ok {
			return j.Plan.Steps[0].Template().Image.Digest
		}
		return ""
	}
	second := push("second")
	poll.True(t, "a job with the new image", func() bool { return latestImage("follows") == second })
	if got := latestImage("pinned"); got != first {
		t.Errorf("the pinned schedule runs %s, want %s", got, first)
	}
	poll.True(t, "the problem", func() bool {
		return slices.ContainsFunc(accessMust(c.Cluster(ctx))(t).Problems, func(p client.ClusterProblem) bool {
			return p.Code == "schedule_failing" && strings.Contains(p.Summary, "default/pinned")
		})
	})
}
