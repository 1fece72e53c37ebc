//go:build interop

//interop:conda apptainer

package sandbox

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

func TestInteropApptainer(t *testing.T) {
	r := containerRuntime(t)
	program, err := exec.LookPath("apptainer")
	skipOutsideCI(t, "conda-forge's Apptainer", err)
	a, top := accountWithHome(t)
	prefix, reachable := filepath.Dir(filepath.Dir(program)), ownedDir(t, top+"/apptainer", 0, 0, 0o755)
	mustDo(t, unix.Mount(prefix, reachable, "", unix.MS_BIND, ""))
	t.Cleanup(func() { mustDo(t, unix.Unmount(reachable, unix.MNT_DETACH)) })

	tree := rootFSWith(t, "/bin/sh", "/bin/cat", "/bin/mkdir", "/bin/chmod", "/bin/sleep")
	mustDo(t, os.WriteFile(tree+"/marker", []byte("image\n"), 0o644))
	if out, err := exec.Command(program, "build", a.Home+"/image.sif", tree).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	config := strings.Replace(linux.ReadText(prefix+"/etc/apptainer/apptainer.conf"), "allow pid ns = yes", "allow pid ns = no", 1)
	mustDo(t, os.WriteFile(a.Home+"/apptainer.conf", []byte(config), 0o644))
	job := func(script string) Spec {
		spec := shell("PATH=" + prefix + "/bin:$PATH; " + script)
		spec.Account, spec.WorkDir, spec.Limits = a, "/home/ada", Limits{PIDs: 256, CPUMillis: 2000}
		spec.Env = []string{"HOME=/home/ada", "APPTAINER_HOME=/home/ada", "APPTAINER_CONFIG_FILE=/home/ada/apptainer.conf"}
		spec.Mounts = []Mount{{Source: reachable, Target: prefix}, {Source: a.Home, Target: "/home/ada", Writable: true}}
		return spec
	}
	for _, options := range []string{"", "--no-home --pid", "--containall", "--fakeroot --ignore-fakeroot-command"} {
		o := runSpec(t, r, job("apptainer exec -B /home/ada:/data "+options+" image.sif sh -c 'mkdir -p /data/group && chmod g+s /data/group && cat /marker'"))
		if o.stdout != "image\n" || o.ExitCode != 0 {
			t.Errorf("with %q: %s", options, o)
		}
	}
	wantOutput(t, runSpec(t, r, job("apptainer -q exec --writable-tmpfs image.sif sh -c 'echo changed >>/marker; cat /marker'")), "image\nchanged\n")
	running := startTicking(t, r, job("apptainer exec image.sif sh -c 'while sleep 0.001; do printf . >>ticks; done'"))
	running.freeze(t)
	running.thaw(t)
	running.freeze(t)
	running.cancel(t)
}
