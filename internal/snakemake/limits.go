package snakemake

import (
	"cmp"
	"maps"
	"math"
	"time"

	"holdfast/client"
)

const (
	defaultMemoryBytes = 1 << 30 // about what Snakemake assumes for a cluster job

	// As for any task with a GPU.
	gpuMemoryBytes = 4 << 30
)

// resource returns a numeric resource, or 0 for none or for Snakemake's "<TBD>".
func (j *Job) resource(name string) float64 {
	value, _ := j.Resources[name].(float64)
	return max(value, 0)
}

// size returns a resource that Snakemake has in megabytes and in mebibytes. One is usually
// the other, rounded up. If not, the rule sets mebibytes and the megabytes are a default.
func (j *Job) size(name string) int64 {
	decimal := int64(j.resource(name+"_mb") * 1e6)
	binary := int64(j.resource(name+"_mib") * (1 << 20))
	if decimal == 0 || binary > decimal+1<<20 {
		return binary
	}
	return decimal
}

func (j *Job) setLimits(spec *client.TaskSpec) {
	limits := &spec.Resources
	if j.Threads > 1 || limits.CPUMillis == 0 {
		limits.CPUMillis = 1000 * max(j.Threads, 1)
	}
	if gpus := int64(math.Ceil(j.resource("gpu"))); gpus > 0 {
		devices := client.Devices{}
		maps.Copy(devices, spec.Devices) // other jobs share it
		devices[client.GPU] = gpus
		spec.Devices = devices
	}
	memoryBytes := int64(defaultMemoryBytes)
	if spec.Devices[client.GPU] > 0 {
		memoryBytes = gpuMemoryBytes
	}
	limits.MemoryBytes = cmp.Or(j.size("mem"), limits.MemoryBytes, memoryBytes)
	// Not every node can make a disk, so ask for one only if /work in memory is too small.
	if disk := j.size("disk"); disk > limits.MemoryBytes/2 {
		spec.DiskBytes = max(spec.DiskBytes, disk)
	}
	if value, set := j.Resources["preemptible"]; set {
		spec.Preemptible = value == true || j.resource("preemptible") > 0
	}
	if minutes := j.resource("runtime"); minutes > 0 {
		spec.Timeouts.Run = client.Duration(minutes * float64(time.Minute))
	}
}

// addSpace enlarges /work, so that files which the rule did not ask for leave it its space.
func addSpace(spec *client.TaskSpec, bytes int64) {
	bytes = bytes >> 20 << 20
	if spec.DiskBytes > 0 {
		spec.DiskBytes += bytes
	} else {
		spec.Resources.MemoryBytes += 2 * bytes // /work has half of the memory
	}
}
