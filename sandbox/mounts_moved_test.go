package sandbox

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// guards P7
func TestHiddenDirectoryIsTrackedWhereverItMoves(t *testing.T) {
	r := accountRuntime(t)
	const readAll = `chmod -R u+rwx . 2>/dev/null; find . /alias -name session -exec cat {} +; echo ran`
	for name, c := range map[string]struct {
		earlier string // what an earlier attempt does in the home
		onHost  func(home string) error
		source  string // below the home, of the later attempt's second mount
		refusal string
	}{
		"in place":           {earlier: `echo a > file && mv file .config/ && ls -i .config/file`},
		"parent moved":       {earlier: `mkdir -p a/b && mv .config a/b/old`},
		"parent replaced":    {earlier: `mv .config old && mkdir -p .config/holdfast`},
		"into another mount": {earlier: `mkdir a && mv .config a/old`, source: "/a"},
		"renamed on the host": {earlier: `true`, onHost: func(home string) error {
			return os.Rename(home+"/.config/holdfast", home+"/kept")
		}},
		"deleted": {earlier: `mv .config old`, onHost: func(home string) error {
			return os.RemoveAll(home + "/old")
		}},
		"mounted by itself": {earlier: `mv .config old`, source: "/old/holdfast/session", refusal: "is hidden"},
		"parent locked":     {earlier: `chmod 0 .config`, refusal: "cannot be hidden"},
		"moved and locked":  {earlier: `mv .config old && chmod 0 old`, refusal: "cannot be hidden"},
		"unusable name":     {earlier: `mv .config "$(printf '\377')"`, refusal: "cannot be hidden"},
	} {
		t.Run(name, func(t *testing.T) {
			a, _ := accountWithHome(t)
			ownedDir(t, a.Home+"/.config", 4001, 4001, 0o700)
			signIn := ownedDir(t, a.Home+"/.config/holdfast", 4001, 4001, 0o700)
			mustDo(t, os.WriteFile(signIn+"/session", []byte("token"), 0o644))
			a.Hidden = []string{signIn, a.Home + "/missing"}
			home := Mount{Source: a.Home, Target: "/h", Writable: true}
			var err error
			if a.Tracked, err = a.HiddenHandles([]Mount{home}); err != nil || len(a.Tracked) != 1 {
				t.Fatalf("the handles are %v: %v", a.Tracked, err)
			}
			spec := shell("cd /h && " + c.earlier)
			spec.Account, spec.Mounts = a, []Mount{home}
			wantExit(t, runSpec(t, r, spec), 0)
			if c.onHost != nil {
				mustDo(t, c.onHost(a.Home))
			}

			spec = shell("cd /h; " + readAll)
			spec.Account, spec.Mounts = a, []Mount{home, {Source: a.Home + c.source, Target: "/alias"}}
			if c.refusal != "" {
				wantInvalid(t, r, spec, c.refusal)
			} else if o := runSpec(t, r, spec); o.stdout != "ran\n" {
				t.Errorf("%s", o)
			}
		})
	}
}

func TestHiddenDirectoryIsTrackedOnASubmount(t *testing.T) {
	r := accountRuntime(t)
	a, top := accountWithHome(t)
	mountAt(t, "tmpfs", top+"/share", "tmpfs", 0, "mode=0755")
	mountAt(t, "tmpfs", top+"/whole", "tmpfs", unix.MS_RDONLY, "mode=0755")
	private := ownedDir(t, top+"/share/a/private", 4001, 4001, 0o700)
	mustDo(t, os.WriteFile(private+"/session", []byte("token"), 0o644))
	spec := shell(`ls /top/share/b; cat /top/share/b/private/session; exit 0`)
	spec.Account, spec.Mounts = a, []Mount{{Source: top, Target: "/top"}}
	a.Hidden = []string{private, top + "/whole"}
	var err error
	if a.Tracked, err = a.HiddenHandles(spec.Mounts); err != nil || len(a.Tracked) != 1 {
		t.Fatalf("want no handle for the root of a file system, got %v: %v", a.Tracked, err)
	}
	mustDo(t, os.Rename(filepath.Dir(private), top+"/share/b"))
	if o := runSpec(t, r, spec); strings.TrimSpace(o.stdout) != "private" {
		t.Errorf("%s", o)
	}
}
