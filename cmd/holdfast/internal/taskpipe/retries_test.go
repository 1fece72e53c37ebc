package taskpipe

import (
	"testing"

	"holdfast/client"
)

func TestDefaultRetriesNeverAllowAWriterToRunTwice(t *testing.T) {
	share := []client.Mount{{Source: "/lab", Writable: true}}
	for name, c := range map[string]struct {
		spec  client.TaskSpec
		takes bool
	}{
		"no mount":          {client.TaskSpec{}, true},
		"read-only":         {client.TaskSpec{Mounts: []client.Mount{{Source: "/lab"}}, Volumes: []client.VolumeMount{{Name: "v"}}}, true},
		"a writable mount":  {client.TaskSpec{Mounts: share}, false},
		"an rw volume":      {client.TaskSpec{Volumes: []client.VolumeMount{{Name: "v", Mode: client.VolumeReadWrite}}}, false},
		"a service":         {client.TaskSpec{Services: []string{"db:5432"}}, false},
		"on_lost retry":     {client.TaskSpec{Mounts: share, OnLost: "retry"}, true},
		"preemptible":       {client.TaskSpec{Mounts: share, Preemptible: true}, true},
		"certain exit code": {client.TaskSpec{Mounts: share, RetryExitCodes: []int{75}}, true},
	} {
		if got := TakesDefaultRetries(&c.spec); got != c.takes {
			t.Errorf("%s: %t", name, got)
		}
	}
}
