package sandbox

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// guards P7
func TestMountGivesNoMoreThanItsPermittedDirectory(t *testing.T) {
	r := testRuntime(t, 0)
	const lab, colleague = 4321, 4322
	share := hostDir(t, 0, 0o755, 0o644)
	for _, d := range []struct {
		name              string
		owner             int
		dirMode, fileMode os.FileMode
	}{
		{"home", colleague, 0o755, 0o600},
		{"home/public", colleague, 0o755, 0o644},
		{"closed", colleague, 0o700, 0o644},
		{"closed/public", colleague, 0o755, 0o644},
		{"lab", lab, 0o700, 0o600},
		{"lab/own", lab, 0o700, 0o600},
		{"lab/guest", colleague, 0o777, 0o600},
	} {
		mustDo(t, os.Rename(hostDir(t, d.owner, d.dirMode, d.fileMode), filepath.Join(share, d.name)))
	}
	const denied, unnamed = "Permission denied", "in a rule of the policy"
	for _, c := range []struct {
		source, permitted string
		writable          bool
		want              string
	}{
		{"home", "", false, "text"},
		{"home", "", true, "text"},
		{"home", ".", false, denied},
		{"home/file", ".", false, denied},
		{"home", ".", true, unnamed},
		{"home/public", ".", false, "text"},
		{"closed", ".", false, unnamed},
		{"closed/public", ".", false, unnamed},
		{"closed/public/file", ".", false, unnamed},
		{"closed/public", "closed", false, "text"},
		{"lab/own", "lab", false, "text"},
		{"lab/own", "lab", true, "text"},
		{"lab/guest", "lab", false, denied},
		{"lab/guest", "lab", true, unnamed},
	} {
		m, script := Mount{Source: filepath.Join(share, c.source), Target: "/data", Writable: c.writable}, "cat /data/file"
		if c.permitted != "" {
			m.Permitted = filepath.Join(share, c.permitted)
		}
		if filepath.Base(c.source) == "file" {
			script = "cat /data"
		}
		if c.writable {
			script = "touch /data/new && " + script
		}
		spec := shell(script)
		spec.ID, spec.Mounts = "permitted", []Mount{m}
		var out strings.Builder
		if s, err := r.Start(t.Context(), spec, Streams{Stdout: &out, Stderr: &out}); err != nil {
			out.WriteString(err.Error())
		} else {
			s.Wait()
		}
		if !strings.Contains(out.String(), c.want) {
			t.Errorf("%+v: got %q", c, &out)
		}
	}
}
