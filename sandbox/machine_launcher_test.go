package sandbox

import (
	"errors"
	"os"
	"sync"
	"testing"
)

// Others open and close files while a launcher starts, in a node that is busy.
// Go's fork moves descriptors to numbers that it takes for free ones, and that of
// our program must not be among them.
func TestLaunchersStartInABusyNode(t *testing.T) {
	r := testRuntime(t, 0)
	stop := make(chan struct{})
	var others sync.WaitGroup
	defer func() { close(stop); others.Wait() }()
	for range 2 {
		others.Go(func() {
			for {
				var files []*os.File
				for range 8 {
					if f, err := os.Open(os.DevNull); err == nil {
						files = append(files, f)
					}
				}
				for _, f := range files {
					f.Close()
				}
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	for range 30 {
		l, err := startLauncher(r.class, nil, r.users, r.groups, r.weaker)
		if err != nil {
			t.Fatal(err)
		}
		l.Close()
	}
}

// The kernel drops a descriptor for which the node has no number left. Nobody could
// see, or end, an init whose pidfd went that way.
func TestStartWithFewDescriptors(t *testing.T) {
	r := testRuntime(t, 0)
	spec := withMount(shell("sleep 1000"), hostDir(t, 1234, 0o755, 0o644), "/data", false)
	l := r.launcher
	for most := uint64(3); ; most++ {
		var s *Sandbox
		err := withFiles(t, most, func() (err error) {
			s, err = r.Start(t.Context(), withDefaults(spec), Streams{})
			return err
		})
		if err == nil {
			if s.pidfd == nil {
				t.Errorf("with %d descriptors its init is out of sight", most)
			}
			s.Kill(EndCancelled)
			wantReason(t, outcome{Result: s.Wait()}, EndCancelled)
			break
		}
		var bad *ErrInvalidSpec
		if errors.As(err, &bad) {
			t.Errorf("with %d descriptors: %v", most, err)
		}
	}
	if r.launcher != l {
		t.Error("the launcher was given up, with all that ran")
	}
	eventually(t, "no init is left", func() bool { return count(t, r).children == 0 })
}
