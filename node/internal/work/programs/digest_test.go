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
	for _, name := range []string{"usr/bin/tool", "usr/lib/jvm/java", "usr/lib/own/bin/x", "usr/libexec/command", "var/lib/dpkg/status", "etc/alternatives/README", "root/secret"} {
		m.write(name, 1)
	}
	for link, target := range map[string]string{
		"bin": "usr/bin", "usr/bin/java": "/etc/alternatives/java", "etc/alternatives/java": "/usr/lib/jvm/java", "usr/bin/out": "../../root/secret", "usr/bin/loop": "loop",
	} {
		m.check(os.Symlink(target, filepath.Join(m.root, link)))
	}
	return m
}

func TestWhatChangesTheDigest(t *testing.T) {
	paths := pathsOf(&fsm.Spec{Command: []string{"/usr/libexec/command"}, Env: []string{"PATH=/usr/lib/own/bin:/root:/usr/../root:bin"}})
	first := digestOf(newMachine(t).root, paths)
	for name, changes := range map[string]bool{
		"usr/bin/tool": true, "usr/local/bin/new": true, "usr/lib/jvm/java": true, "usr/lib/own/bin/x": true, "usr/libexec/command": true, "var/lib/dpkg/status": true,
		"usr/local/lib/python3.13/dist-packages/numpy-2.dist-info/RECORD": true,

		"root/secret": false, "usr/bin/__pycache__/tool.pyc": false, "var/lib/rpm/rpmdb.sqlite-shm": false, "usr/share/doc/x": false,
	} {
		clone := newMachine(t)
		clone.write(name, 2)
		if got := digestOf(clone.root, paths) != first; got != changes {
			t.Errorf("%s: the digest changes: %t", name, got)
		}
	}
	if slices.Contains(paths, "/root") {
		t.Errorf("a tenant can watch %q", paths)
	}
}

func TestTasksShareAMeasurementUntilAProgramIsInstalled(t *testing.T) {
	m, paths := newMachine(t), pathsOf(&fsm.Spec{})
	s := &Service{Root: m.root, recent: map[string]measurement{}}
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
		s := &Service{Root: m.root, recent: map[string]measurement{}}
		first := s.forTask(t.Context(), paths)
		m.write("usr/local/bin/new", 2)
		shared := s.forTask(t.Context(), paths)
		time.Sleep(glance)
		if later := s.forTask(t.Context(), paths); shared != first || later == first {
			t.Errorf("at first %x, shared %x, later %x", first, shared, later)
		}
	})
}
