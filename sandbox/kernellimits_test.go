package sandbox

import (
	"errors"
	"fmt"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
)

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
		files := min(layout.HardOpenFiles, linux.HardLimit(unix.RLIMIT_NOFILE))
		expect(Limits{}, show, fmt.Sprint(min(layout.SoftOpenFiles, files), files, layout.Inotify().Watches))
		expect(Limits{OpenFiles: int64(files), Watches: int64(layout.Inotify().MaxWatches)}, show, fmt.Sprint(files, files, layout.Inotify().MaxWatches))
		if linux.HardLimit(unix.RLIMIT_STACK) == unix.RLIM_INFINITY {
			expect(Limits{}, "echo $(ulimit -s) $(ulimit -s unlimited; sh -c 'ulimit -s')", "8192 unlimited")
		}
		for _, limits := range []Limits{{OpenFiles: int64(linux.HardLimit(unix.RLIMIT_NOFILE)) + 1}, {Watches: int64(layout.Inotify().MaxWatches) + 1}, {Watches: -1}} {
			spec := withDefaults(shell("true"))
			spec.Limits = limits
			_, err := r.Start(t.Context(), spec, Streams{})
			if _, refused := errors.AsType[*ErrInvalidSpec](err); !refused {
				t.Errorf("%+v: %v", limits, err)
			}
		}
	})
}

func TestOpenFilesMayReachTheNodesLimit(t *testing.T) {
	limits := Limits{OpenFiles: int64(linux.HardLimit(unix.RLIMIT_NOFILE))}
	if err := limits.withinMachine(); err != nil {
		t.Error(err)
	}
}
