package featuretest

import (
	"testing"

	"holdfast/client"
)

//test:cluster
func TestKernelLimitsOfASpec(t *testing.T) {
	t.Parallel()
	r := newEgressRig(t)
	spec := egressSpec("ulimit -n; cat /proc/sys/user/max_inotify_watches", "")
	spec.OpenFiles, spec.FileWatches = 2000, 5000
	egressOutput(t, r.run(t, spec), "^2000\n5000\n$")

	spec.OpenFiles = 3
	_, err := r.Admin.Submit(t.Context(), spec)
	workspaceRefused(t, err, client.CodeInvalid)
}
