package programs

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/fsm"
)

type machine struct {
	t    *testing.T
	root string
}

func (m machine) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m machine) write(name string, seconds int64) {
	name = filepath.Join(m.root, name)
	m.check(os.MkdirAll(filepath.Dir(name), 0o755))
	m.check(os.WriteFile(name, []byte("x"), 0o755))
	m.check(os.Chtimes(name, time.Time{}, time.Unix(seconds, 0)))
}

func newMachine(t *testing.T) machine {
	m := machine{t, t.TempDir()}
	for _, name := range []string{"usr/bin/tool", "usr/lib/jvm/java", "usr/lib/own/bin/x", "usr/libexec/command", "var/lib/dpkg/status", "etc/alternatives/README", "root/secret", "usr/local/share/tool/script.R"} {
		m.write(name, 1)
	}
	for link, target := range map[string]string{
		"bin": "usr/bin", "usr/bin/java": "/etc/alternatives/java", "etc/alternatives/java": "/usr/lib/jvm/java", "usr/bin/out": "../../root/secret", "usr/bin/loop": "loop",
	} {
		m.check(os.Symlink(target, filepath.Join(m.root, link)))
	}
	return m
}

func (m machine) service() *Service {
	return &Service{Root: m.root, dataDir: filepath.Join(m.root, "usr/local/data"), recent: map[string]measurement{}}
}

func TestWhatChangesTheDigest(t *testing.T) {
	paths := pathsOf(&fsm.Spec{Command: []string{"/usr/libexec/command"}, Env: []string{"PATH=/usr/lib/own/bin:/root:/usr/../root:bin"}})
	first := newMachine(t).service().present(t.Context(), paths)
	for name, changes := range map[string]bool{
		"usr/bin/tool": true, "usr/local/bin/new": true, "usr/lib/jvm/java": true, "usr/lib/own/bin/x": true, "usr/libexec/command": true, "var/lib/dpkg/status": true,
		"usr/local/lib/python3.13/dist-packages/numpy-2.dist-info/RECORD": true, "usr/local/share/tool/script.R": true, "usr/local/etc/tool.conf": true,

		"root/secret": false, "usr/bin/__pycache__/tool.pyc": false, "var/lib/rpm/rpmdb.sqlite-shm": false, "usr/share/doc/x": false,
		"usr/local/share/tool/__pycache__/x.pyc": false, "usr/local/data/raft.db": false,
	} {
		clone := newMachine(t)
		clone.write(name, 2)
		if got := clone.service().present(t.Context(), paths) != first; got != changes {
			t.Errorf("%s: the digest changes: %t", name, got)
		}
	}
	if slices.Contains(paths, "/root") {
		t.Errorf("a tenant can watch %q", paths)
	}
}

func TestTasksShareAMeasurementUntilAProgramIsInstalled(t *testing.T) {
	m, paths := newMachine(t), pathsOf(&fsm.Spec{})
	s := m.service()
	first := s.measure(t.Context(), paths, time.Hour)
	m.write("usr/bin/tool", 2)
	shared, fresh := s.measure(t.Context(), paths, time.Hour), s.measure(t.Context(), paths, 0)
	m.write("usr/local/bin/new", 2)
	if installed := s.measure(t.Context(), paths, time.Hour); shared != first || fresh == first || installed == fresh {
		t.Errorf("at first %x, shared %x, fresh %x, after an installation %x", first, shared, fresh, installed)
	}
}

func TestTasksNoticeAnInstallationAfterAGlance(t *testing.T) {
	m, paths := newMachine(t), pathsOf(&fsm.Spec{})
	synctest.Test(t, func(t *testing.T) {
		s := m.service()
		first := s.forTask(t.Context(), paths)
		m.write("usr/local/bin/new", 2)
		shared := s.forTask(t.Context(), paths)
		time.Sleep(glance)
		if later := s.forTask(t.Context(), paths); shared != first || later == first {
			t.Errorf("at first %x, shared %x, later %x", first, shared, later)
		}
	})
}

func TestTaskRecordsLocalFilesAsBeforeItsStart(t *testing.T) {
	const script = "usr/local/share/tool/script.R"
	m := newMachine(t)
	synctest.Test(t, func(t *testing.T) {
		s, ctx := m.service(), t.Context()
		first := s.localForTask()(ctx)
		if now := s.localNow(ctx); first == 0 || first != now {
			t.Errorf("the first task has %x, the node %x", first, now)
		}

		m.write(script, 2)
		time.Sleep(lifetime)
		recorded := s.localForTask()
		synctest.Wait()
		corrected := recorded(ctx)
		if now := s.localNow(ctx); corrected == first || corrected != now {
			t.Errorf("a task after a correction has %x, the node %x, at first %x", corrected, now, first)
		}

		time.Sleep(lifetime)
		m.write(script, time.Now().Unix()) // as if between the start of the task and the scan
		recorded = s.localForTask()
		synctest.Wait()
		if got := recorded(ctx); got != corrected {
			t.Errorf("a task during a change has %x, want %x", got, corrected)
		}
	})
}
