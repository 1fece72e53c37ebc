package sandbox

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

var lddOutputs sync.Map

// rootFSWith makes a root file system of some of the host's programs and their libraries.
func rootFSWith(t testing.TB, programs ...string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "rootfs")
	key := strings.Join(programs, " ")
	if _, ok := lddOutputs.Load(key); !ok {
		out, _ := exec.Command("ldd", programs...).Output() // fails for a static program
		lddOutputs.Store(key, string(out))
	}
	libraries, _ := lddOutputs.Load(key)
	names := slices.Concat(programs, regexp.MustCompile(`/[^\s:]+`).FindAllString(libraries.(string), -1))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if name == prober(t) { // it is large, and tests mount it
			continue
		}
		data, err := os.ReadFile(name)
		if err := errors.Join(err, os.MkdirAll(dir+filepath.Dir(name), 0o755), os.WriteFile(dir+name, data, 0o755)); err != nil {
			t.Fatal(err)
		}
	}
	prepareTestRootFS(t, dir)
	return dir
}

func prepareTestRootFS(t testing.TB, dir string) {
	t.Helper()
	root, err := os.OpenRoot(dir)
	if err == nil {
		err = errors.Join(PrepareRootFS(root), root.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestRootFSHasTheSameIsolation(t *testing.T) {
	both(t, func(t *testing.T, r *Runtime) {
		spec := shell(`grep -E '^(Cap|NoNewPrivs|Seccomp|Uid|Gid|Groups)' /proc/self/status
			grep -c . /proc/keys /proc/net/dev /proc/self/uid_map; echo /dev/*; set -- /proc/[0-9]*; echo $# processes
			grep -E ' /(proc|dev|tmp)|^tmpfs /sys\S* tmpfs ro,' /proc/mounts | sort; grep task /etc/passwd
			for f in /new /etc/hosts /proc/self/oom_score_adj /tmp/new /var/tmp/new; do (echo 1000 > $f) && echo wrote $f; done`)
		onHost := runSpec(t, r, spec)
		wantExit(t, onHost, 0)
		spec.RootFS = rootFSWith(t, "/bin/sh", "/bin/grep", "/usr/bin/sort")
		if o := runSpec(t, r, spec); o.stdout != onHost.stdout || o.stderr != onHost.stderr {
			t.Errorf("on the image: %s\non the host: %s", o, onHost)
		}
		spec.Command[2] = `echo /usr/bin/* /../../usr/bin/*; grep -Ev ' /(proc|dev|tmp)| /sys\S* (tmpfs|cgroup2?) ro,' /proc/mounts`
		want := regexp.MustCompile(`^/usr/bin/sort /../../usr/bin/sort\n\S+ / \S+ ro,nosuid,nodev.*\n$`)
		if o := runSpec(t, r, spec); !want.MatchString(o.stdout) {
			t.Errorf("want only the image, read-only: %s", o)
		}
	})
}

func TestRootFSCannotRedirectMounts(t *testing.T) {
	both(t, func(t *testing.T, r *Runtime) {
		dir, granted := rootFSWith(t, "/bin/sh", "/bin/grep"), diskDir(t)
		err := errors.Join(os.Remove(dir+"/proc"), os.Symlink("/tmp", dir+"/proc"), os.Symlink("/proc", dir+"/data"),
			os.WriteFile(granted+"/file", []byte("granted\n"), 0o644))
		if err != nil {
			t.Fatal(err)
		}
		spec := shell(`grep -h . /data/sys/file /opt/file /tmp/dir/file /run/secrets/key /proc/sys/kernel/hostname; grep ' / ' /proc/mounts`)
		spec.RootFS, spec.Secrets = dir, []Secret{{Name: "key", Value: []byte("secret")}}
		spec.Mounts = []Mount{{Source: granted, Target: "/data/sys"}, {Source: granted + "/file", Target: "/opt/file"}, {Source: granted, Target: "/tmp/dir"}}
		o := runSpec(t, r, spec)
		if !strings.HasPrefix(o.stdout, "granted\ngranted\ngranted\nsecret\nsandbox\n") || !strings.Contains(o.stdout, " ro,nosuid,nodev") {
			t.Error(o)
		}
		if _, err := os.Lstat(dir + "/opt"); err == nil {
			t.Error("a mount point was left in the image")
		}
		eventually(t, "the layer of mount points is gone", func() bool {
			entries, _ := os.ReadDir(filepath.Dir(dir))
			return len(entries) == 1
		})
	})
}
