//go:build interop

//interop:apt buildah bzip2 xz-utils

package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/rogpeppe/go-internal/txtar"

	"holdfast/client"
)

// listFiles describes a root, without what either runtime puts there, such as directories for volumes.
const listFiles = `cd /; export PATH=/bin
each() { find . \( -path ./proc -o -path ./sys -o -path ./dev -o -path ./run -o -path ./work -o -path './volume*' \
	-o -path ./etc/hosts -o -path ./etc/hostname -o -path ./etc/resolv.conf -o -path ./etc/mtab -o -path ./etc/chromium -o -path ./etc/opt \) -prune -o "$@"; }
{
	each -type l -exec stat -c '%N %u:%g' {} +
	each -type d ! -path . ! -path ./tmp ! -path ./var ! -path ./etc -exec stat -c '%n/ %u:%g %a' {} +
	each -type f -exec stat -c '%n %u:%g %a links=%h' {} +
	each -type f -exec md5sum {} +
} | sort`

type builtImage struct {
	Files  []string
	Config client.ImageConfig
}

func (m *machines) describeImage(name string) (image builtImage) {
	m.holdfast("workspace", "create", name, "--runtime", "gvisor", "--image", name, "--user", "0")
	defer m.holdfast("workspace", "delete", name)
	r, err := m.cl.ExecWorkspace(m.ctx, name, client.ExecRequest{Command: []string{"/bin/sh", "-c", listFiles}}, nil)
	m.ok(err)
	described, err := m.cl.WorkspaceImage(m.ctx, name)
	m.ok(err)
	return builtImage{strings.Split(r.Stdout+r.Stderr, "\n"), described.Config}
}

func (b buildah) describeImage(name string) (image builtImage) {
	container := b.run("from", "--pull-never", name)
	files, err := exec.CommandContext(b.ctx, "chroot", b.run("mount", container), "/bin/sh", "-c", listFiles).CombinedOutput()
	b.ok(err)
	var inspected struct {
		Docker struct {
			Config struct {
				Env, Entrypoint, Cmd, Shell []string
				WorkingDir, User            string
				Volumes                     map[string]any
			}
		}
	}
	b.ok(json.Unmarshal([]byte(b.run("inspect", "--type", "image", name)), &inspected))
	c := inspected.Docker.Config
	image.Config = client.ImageConfig{Env: c.Env, Entrypoint: c.Entrypoint, Cmd: c.Cmd, Shell: c.Shell, WorkingDir: c.WorkingDir, User: c.User}
	image.Files = strings.Split(string(files), "\n")
	for volume := range c.Volumes {
		image.Config.Volumes = append(image.Config.Volumes, volume)
	}
	slices.Sort(image.Config.Volumes)
	return image
}

// flagsFor returns what a Dockerfile's comments give a builder.
func (m *machines) flagsFor(builder string, dockerfile []byte) (flags []string) {
	text := strings.NewReplacer("{server}", m.server, "{dir}", m.dir).Replace(string(dockerfile))
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 2 && words[0] == "#" && (words[1] == builder || words[1] == "both") {
			flags = append(flags, words[2:]...)
		}
	}
	return flags
}

func TestInteropDockerfiles(t *testing.T) {
	all := startMachines(t, 1)
	all.ctx = t.Context()
	cases, err := txtar.ParseFile("testdata/dockerfiles.txtar")
	all.ok(err)
	dir := t.TempDir()
	all.ok(txtar.Write(cases, dir))
	prepare := exec.Command("sh", "-ec", `cp "$0/box.tar" .; printf hidden >"$0/token"; . ./context.sh`, all.dir)
	prepare.Dir = dir
	if text, err := prepare.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	_, err = all.try("hidden", "secret", "set", "token")
	all.ok(err)
	reference := newBuildah(all)

	shell := t.TempDir()
	all.ok(os.WriteFile(shell+"/Dockerfile", []byte("FROM box:1\nRUN mkdir -m 1777 /tmp"), 0o644)) // as the reference's has
	all.holdfast("image", "build", shell, "--name", "box:1", "--runtime", "gvisor")
	all.ok(os.WriteFile(shell+"/Dockerfile", []byte("FROM box:1\n"+`SHELL ["/bin/env", "FROM_SHELL=yes", "/bin/sh", "-c"]`), 0o644))
	all.holdfast("image", "build", shell, "--name", "shell:1", "--runtime", "gvisor")
	reference.build("shell:1", shell)

	for _, file := range cases.Files {
		if strings.Contains(file.Name, ".") {
			continue
		}
		t.Run(file.Name, func(t *testing.T) {
			m := all.in(t)
			theirs := buildah{m, reference.flags}
			name, path := file.Name, dir+"/"+file.Name
			if _, err := os.Stat(path + ".buildah"); err == nil {
				theirs.build(name, dir, "--file", path+".buildah")
			} else {
				theirs.build(name, dir, append(m.flagsFor("buildah", file.Data), "--file", path)...)
			}
			want := theirs.describeImage(name)
			if len(want.Files) < 100 {
				t.Fatalf("the list of files lacks BusyBox: %q", want.Files)
			}
			build := append([]string{"image", "build", dir, "--name", name, "--file", path, "--runtime", "gvisor"}, m.flagsFor("holdfast", file.Data)...)
			first := m.holdfast(build...)
			if diff := cmp.Diff(want, m.describeImage(name), cmpopts.EquateEmpty(), sortedEnv); diff != "" {
				t.Errorf("-buildah +holdfast:\n%s\n%s", diff, first)
			}
			if again := m.holdfast(build...); lastField(again) != lastField(first) {
				t.Errorf("the cache gives another image:\n%s", again)
			}
		})
	}
}

// sortedEnv is needed because buildah adds the default PATH last, and BuildKit first.
var sortedEnv = cmp.Transformer("SortEnv", func(c client.ImageConfig) map[string]any {
	return map[string]any{
		"Env": slices.Sorted(slices.Values(c.Env)), "Entrypoint": c.Entrypoint, "Cmd": c.Cmd, "Shell": c.Shell,
		"WorkingDir": c.WorkingDir, "User": c.User, "Volumes": c.Volumes,
	}
})

func lastField(text string) string {
	fields := strings.Fields(text)
	return fields[len(fields)-1]
}
