package sandbox

import (
	"os"
	"strings"
	"testing"
	"time"
)

// withUncachedFile gives a spec a file at /tmp/big that the host has not cached. Its holes fill the cache without waiting for a disk.
func withUncachedFile(t *testing.T, spec Spec, mib int64) Spec {
	name := diskDir(t) + "/big"
	mustDo(t, os.WriteFile(name, nil, 0o644), os.Truncate(name, mib<<20))
	spec.Limits = Limits{MemoryBytes: 64 << 20, CPUMillis: 1000}
	return withMount(spec, name, "/tmp/big", false)
}

func TestPeakLeavesOutTheCache(t *testing.T) {
	r := testRuntime(t, 0)
	const stream, spike = "cat /tmp/big >/dev/null; ", "dd if=/dev/zero of=/dev/null bs=40M count=1; "
	for script, want := range map[string]struct{ least, most, cache int64 }{
		stream:                  {0, 24, 40},
		spike:                   {40, 50, 0},
		stream + spike + stream: {38, 56, 40},
	} {
		o := runSpec(t, r, withUncachedFile(t, shell(script), 128))
		wantExit(t, o, 0)
		if peak, cache := o.Usage.MemoryPeakBytes>>20, o.Usage.MemoryCacheBytes>>20; peak < want.least || peak > want.most || cache < want.cache {
			t.Errorf("%s: a peak of %d MiB and %d of cache, want %+v", script, peak, cache, want)
		}
	}
}

func TestThrashingNamesTheMemoryLimit(t *testing.T) {
	r := testRuntime(t, 0)
	const thrash = "head -c 30M /dev/zero >/tmp/a; head -c 24M /dev/zero >/dev/shm/b; for i in $(seq 12); do head -c 16M /tmp/big; done"
	for _, c := range []struct {
		script string
		reason EndReason
		named  bool
	}{
		{thrash, EndTimeout, true},
		{thrash, EndCancelled, true},
		{thrash, EndCPUTime, true},
		{"cat /tmp/big", EndTimeout, false},
	} {
		s, _, _ := start(t, r, withUncachedFile(t, shell("("+c.script+") >/dev/null; : >/tmp/done; sleep 60"), 128))
		eventually(t, "it has read the file", func() bool { _, err := s.ReadFile(t.Context(), "/tmp/done", 1); return err == nil })
		s.Kill(c.reason)
		if res := s.Wait(); res.Reason != c.reason || res.MemoryReached != c.named || strings.Contains(res.Message, "memory limit") != c.named {
			t.Errorf("%s: %+v", c.script, res)
		}
	}
}

func TestScratchThatWasEmptiedAgainIsNamed(t *testing.T) {
	r := testRuntime(t, 0)
	for _, code := range []string{"1", "0"} {
		spec := shell("cat /dev/zero >/dev/shm/f; until [ -e /tmp/seen ]; do sleep 0.01; done; rm /dev/shm/f; exit " + code)
		spec.Limits = Limits{MemoryBytes: 32 << 20, WallTime: time.Minute}
		s, _, _ := start(t, r, spec)
		eventually(t, "the gauge has seen it", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.shmFull
		})
		execScript(t.Context(), t, s, false, ": >/tmp/seen")
		if res := s.Wait(); !res.ShmFull || res.TmpFull {
			t.Errorf("exit %s: %+v", code, res)
		}
	}
}
