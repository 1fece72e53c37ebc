package taskpipe

import (
	"slices"

	"holdfast/client"
)

// TakesDefaultRetries reports whether a spec may get retries that its owner has not asked for. For a
// task that writes shared files or has a service, the cluster would take those as the permission to run it twice.
func TakesDefaultRetries(spec *client.TaskSpec) bool {
	writes := len(spec.Services) > 0 || slices.ContainsFunc(spec.Mounts, func(m client.Mount) bool { return m.Writable }) ||
		slices.ContainsFunc(spec.Volumes, func(v client.VolumeMount) bool { return v.Mode == client.VolumeReadWrite })
	allowsRepeats := spec.OnLost == "retry" || spec.Resume || spec.Preemptible || spec.RetryMemoryBytes > 0
	namesFailures := len(spec.RetryExitCodes) > 0 // which needs retries, and allows no other repeat
	return !writes || allowsRepeats || namesFailures
}
