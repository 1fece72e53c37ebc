//go:build interop

package e2e

import (
	"maps"
	"os/exec"
	"path/filepath"
	"testing"

	"holdfast/chaos/cluster"
)

// snakemakeImage packs the host's Snakemake, with the Debian packages that it and its jobs need.
const snakemakeImage = `apt-cache depends --recurse --important --installed snakemake bash dash coreutils findutils | grep '^[a-z]' |
xargs dpkg -L 2>/dev/null | sed -E 's,^/(bin|lib|lib64)(/|$),/usr&,' | grep -E '^/usr/(bin|lib|lib64)(/|$)' | sort -u |
tar --no-recursion --ignore-failed-read -cf "$0" /bin /lib /lib64 /usr -T -`

func TestInteropWorkflowOnGVisorGivesTheSameFiles(t *testing.T) {
	t.Parallel()
	m := startMachinesWith(t, cluster.Options{Nodes: 1})
	image := filepath.Join(t.TempDir(), "snakemake.tar")
	if out, err := exec.Command("sh", "-ec", snakemakeImage, image).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	m.holdfast("image", "import", image, "--name", "snakemake:1")
	user := newResearcher(t, m.ctx, m.cluster)
	top := t.TempDir()
	profile := filepath.Join(top, "profile")
	user.run(program, "snakemake", "profile", profile, "--", "--runtime", "gvisor", "--image", "snakemake:1", "--disk", "64MiB", "--memory", "512MiB")
	run := func(place string, flags ...string) map[string]string {
		r := &researcher{t: t, ctx: m.ctx, dir: filepath.Join(top, place), env: user.env}
		r.write("Snakefile", unusualFilesWorkflow)
		r.run(debianSnakemake, flags...)
		return readTree(t, r.dir, "")
	}
	got, want := run("cluster", "--profile", profile), run("local", "--cores", "1")
	if !maps.Equal(got, want) {
		t.Errorf("the cluster made %.200q, want %.200q", got, want)
	}
}
