//go:build gvisor && bench

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// thirtySteps returns a context whose steps no other seed has cached.
func thirtySteps(m *machines, seed string) (dir string) {
	dir = m.TempDir()
	var text strings.Builder
	fmt.Fprintf(&text, "FROM box:1\nENV SEED=%s\n", seed)
	for i := range 30 {
		if i%5 == 4 {
			fmt.Fprintf(&text, "COPY file /copy%d\n", i)
		} else {
			fmt.Fprintf(&text, "RUN echo %d >/step%[1]d\n", i)
		}
	}
	m.ok(os.WriteFile(dir+"/Dockerfile", []byte(text.String()), 0o644))
	m.ok(os.WriteFile(dir+"/file", []byte(seed), 0o644))
	return dir
}

// Without --layers, buildah is at its fastest: unlike holdfast, it keeps no step for a later build.
func TestBenchBuild(t *testing.T) {
	m := startMachines(t, 1)
	theirs := newBuildah(m)
	const rounds = 3
	for _, runtime := range []string{"native", "gvisor"} {
		ours := func(dir string) time.Duration {
			return timed(func() { m.holdfast("image", "build", dir, "--name", "steps", "--runtime", runtime) })
		}
		ours(thirtySteps(m, "warm")) // unpacks the base
		compare(t, runtime+": 30 steps, against buildah bud", rounds, func(round int) time.Duration {
			return ours(thirtySteps(m, fmt.Sprint("first", round)))
		}, func(round int) time.Duration {
			dir := thirtySteps(m, fmt.Sprint("first", round))
			return timed(func() { theirs.build("steps", dir) })
		})
		var first time.Duration
		compare(t, runtime+": the same build from the cache, against the first", rounds, func(round int) time.Duration {
			dir := thirtySteps(m, fmt.Sprint("again", round))
			first = ours(dir)
			return ours(dir)
		}, func(int) time.Duration { return first })
	}
}
