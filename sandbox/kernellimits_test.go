package sandbox

import (
	"errors"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"
)

func TestInotifyLimits(t *testing.T) {
	for root, want := range map[[2]int]inotifyLimits{
		{-1, -1}:        {8, 8192, 8192},
		{128, 200_000}:  {8, 12_500, 50_000},
		{8192, 4 << 20}: {128, 65536, 1 << 20},
	} {
		if got := inotifyLimitsOf(root[0], root[1]); got != want {
			t.Errorf("with %v for root: got %+v, want %+v", root, got, want)
		}
	}
}

func TestKernelLimitsCanBeRaised(t *testing.T) {
	both(t, func(t *testing.T, r *Runtime) {
		expect := func(limits Limits, script, want string) {
			t.Helper()
			spec := shell(script)
			spec.Limits = limits
			if o := runSpec(t, r, spec); o.stdout != want+"\n" {
				t.Errorf("%s with %+v: %s; want %s", script, limits, o, want)
			}
		}
		const show = "echo $(ulimit -Sn) $(ulimit -Hn) $(cat /proc/sys/user/max_inotify_watches)"
		files := min(hardOpenFiles, hardLimit(unix.RLIMIT_NOFILE))
		expect(Limits{}, show, fmt.Sprint(min(softOpenFiles, files), files, inotify().watches))
		expect(Limits{OpenFiles: int64(files), Watches: int64(inotify().maxWatches)}, show, fmt.Sprint(files, files, inotify().maxWatches))
		if hardLimit(unix.RLIMIT_STACK) == unix.RLIM_INFINITY {
			expect(Limits{}, "echo $(ulimit -s) $(ulimit -s unlimited; sh -c 'ulimit -s')", "8192 unlimited")
		}
		for _, limits := range []Limits{{OpenFiles: int64(hardLimit(unix.RLIMIT_NOFILE)) + 1}, {Watches: int64(inotify().maxWatches) + 1}, {Watches: -1}} {
			spec := withDefaults(shell("true"))
			spec.Limits = limits
			_, err := r.Start(t.Context(), spec, Streams{})
			if _, refused := errors.AsType[*ErrInvalidSpec](err); !refused {
				t.Errorf("%+v: %v", limits, err)
			}
		}
	})
}
