package sandbox

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

const labGroup = 4100

func accountRuntime(t *testing.T) *Runtime {
	t.Helper()
	return runtimeOf(t, Config{HostUsers: []User{labRunner}, AccountUIDs: []IDRange{{4000, 4999}}, AccountGIDs: []IDRange{{4000, 4999}}}, 0)
}

// ownedDir makes a directory and those above it.
func ownedDir(t *testing.T, dir string, uid, gid int, mode fs.FileMode) string {
	t.Helper()
	mustDo(t, os.MkdirAll(dir, 0o755), os.Chown(dir, uid, gid), os.Chmod(dir, mode))
	return dir
}

// accountWithHome returns an account with a private home, and a directory for further files.
func accountWithHome(t *testing.T) (*HostAccount, string) {
	t.Helper()
	top := diskDir(t)
	home := ownedDir(t, top+"/home", 4001, 4001, 0o700)
	return &HostAccount{Name: "ada", UID: 4001, Groups: []Group{{"ada", 4001}, {"lab", labGroup}, {ID: 4200}}, Home: home}, top
}

func ownerOnHost(t *testing.T, name string) User {
	t.Helper()
	info, err := os.Stat(name)
	mustDo(t, err)
	st := info.Sys().(*syscall.Stat_t)
	return User{st.Uid, st.Gid}
}

func wantInvalid(t *testing.T, r *Runtime, spec Spec, reason string) {
	t.Helper()
	s, err := r.Start(t.Context(), withDefaults(spec), Streams{})
	if err == nil {
		s.Wait()
	}
	if bad, ok := errors.AsType[*ErrInvalidSpec](err); !ok || !strings.Contains(bad.Reason, reason) {
		t.Errorf("got %v, want an invalid spec with %q", err, reason)
	}
}

// guards P7
func TestAccountUsesMountsAsThatPerson(t *testing.T) {
	r := accountRuntime(t)
	a, top := accountWithHome(t)
	project := ownedDir(t, top+"/project", 0, labGroup, fs.ModeSetgid|0o770)
	ownedDir(t, project+"/private/open", 4002, 4002, 0o777)
	ownedDir(t, project+"/private", 4002, labGroup, 0o700)
	spec := shell(`id; getent passwd ada | cut -d: -f6; echo a > /lab/out; echo b > /home/out; chgrp lab /home/out; stat -c %U:%G /lab/out
		grep CapEff /proc/self/status; ls /lab/private; unshare -U true || echo confined`)
	spec.Account = a
	spec.Mounts = []Mount{{Source: a.Home, Target: "/home", Writable: true}, {Source: project, Target: "/lab", Writable: true}}
	o := runSpec(t, r, spec)
	want := "uid=4001(ada) gid=4001(ada) groups=4001(ada),4100(lab),4200(4200)\n" + a.Home + "\nada:lab\nCapEff:\t0000000000000000\nconfined\n"
	if o.stdout != want || !strings.Contains(o.stderr, "Permission denied") {
		t.Fatalf("%s", o)
	}
	for _, name := range []string{project + "/out", a.Home + "/out"} {
		if got := ownerOnHost(t, name); got != (User{4001, labGroup}) {
			t.Errorf("%s belongs to %v", name, got)
		}
	}

	spec.Mounts = []Mount{{Source: project + "/private/open", Target: "/lab"}}
	wantInvalid(t, r, spec, "permission denied")
	spec.Mounts = nil
	a.Groups[2].ID = 5000
	wantInvalid(t, r, spec, "group 5000")
	a.Groups, a.UID = a.Groups[:1], 3999
	wantInvalid(t, r, spec, "host user 3999")
}

func TestAccountOnAnImage(t *testing.T) {
	r := accountRuntime(t)
	a, top := accountWithHome(t)
	project := ownedDir(t, top+"/project", 0, labGroup, 0o770)
	spec := writable(t, shell(`echo a > /new && echo b > /lab/out && echo c > /lab/inner/out`))
	spec.Account = a
	spec.Mounts = []Mount{{Source: a.Home, Target: "/lab/inner", Writable: true}, {Source: project, Target: "/lab", Writable: true}}
	ownedDir(t, project+"/inner", 0, 0, 0o755)
	wantExit(t, runSpec(t, r, spec), 0)
	if ownerOnHost(t, project+"/out") != a.user() || ownerOnHost(t, a.Home+"/out") != a.user() {
		t.Error("the files are not the account's")
	}
}

// guards P7
func TestAccountHidesDirectories(t *testing.T) {
	r := accountRuntime(t)
	a, _ := accountWithHome(t)
	signIn := ownedDir(t, a.Home+"/dotfiles/holdfast", 4001, 4001, 0o700)
	mustDo(t, os.WriteFile(signIn+"/session", []byte("token"), 0o644), os.Symlink(a.Home+"/dotfiles", a.Home+"/.config"))
	spec := shell(`cat /a/.config/holdfast/session /b/holdfast/session; echo x > /a/.config/holdfast/config.yaml; exit 0`)
	spec.Account = a
	spec.Mounts = []Mount{{Source: a.Home, Target: a.Home, Writable: true}, {Source: a.Home, Target: "/a", Writable: true}, {Source: a.Home + "/dotfiles", Target: "/b"}}
	if o := runSpec(t, r, spec); o.stdout != "tokentoken" {
		t.Fatalf("without hiding: %s", o)
	}
	mustDo(t, os.Remove(signIn+"/config.yaml"), os.Symlink("loop", a.Home+"/loop"))
	a.Hidden = []string{a.Home + "/.config/holdfast", a.Home + "/missing", a.Home + "/loop", signIn}
	if o := runSpec(t, r, spec); o.stdout != "" || !strings.Contains(o.stderr, "Read-only") {
		t.Errorf("%s", o)
	}
	spec.Mounts = []Mount{{Source: signIn + "/session", Target: "/a"}}
	wantInvalid(t, r, spec, "is hidden")
}

func TestOwnerWritesToDirectoriesOfOtherGroups(t *testing.T) {
	if !hasSharedIDs() {
		if os.Getenv("CI") == "true" {
			t.Fatal("CI must run the sandbox's tests with all of the host's groups")
		}
		t.Skip("this user namespace has only some of the host's groups")
	}
	r := testRuntime(t, 0)
	own := ownedDir(t, diskDir(t), 4001, 4001, 0o700)
	ownedDir(t, own+"/lab", 4001, labGroup, fs.ModeSetgid|0o750)
	ownedDir(t, own+"/low", 4001, 100, 0o700)
	ownedDir(t, own+"/colleague", 4002, labGroup, 0o770)
	spec := shell(`echo a > /own/lab/out && echo b >> /own/lab/out && echo c > /own/low/out && ! ls /own/colleague`)
	spec.Mounts = []Mount{{Source: own, Target: "/own", Writable: true}}
	wantExit(t, runSpec(t, r, spec), 0)
	if got := ownerOnHost(t, own+"/lab/out"); got != (User{4001, labGroup}) {
		t.Errorf("the file belongs to %v", got)
	}
}

// guards P7
func TestMountInsideAnother(t *testing.T) {
	both(t, func(t *testing.T, r *Runtime) {
		outer, inner := ownedDir(t, diskDir(t), 4001, 4001, 0o700), ownedDir(t, diskDir(t), 4001, 4001, 0o700)
		ownedDir(t, outer+"/a/point", 4001, 4001, 0o700)
		mustDo(t, os.WriteFile(inner+"/file", []byte("inner"), 0o644), os.WriteFile(outer+"/file", nil, 0o644))
		mustDo(t, os.Symlink("a", outer+"/link"), os.Symlink("/etc", outer+"/etc"))
		for _, top := range []string{"/data", "/tmp/data"} {
			spec := shell(`cd ` + top + `; cat a/point/file file; touch new && echo -n outer; touch a/point/new && echo -n written; exit 0`)
			for _, c := range []struct {
				outer, inner bool
				want         string
			}{{false, false, "innerinner"}, {true, false, "innerinnerouter"}, {false, true, "innerinnerwritten"}} {
				spec.Mounts = []Mount{
					{Source: inner, Target: top + "/a/point", Writable: c.inner},
					{Source: inner + "/file", Target: top + "/file"},
					{Source: outer, Target: top, Writable: c.outer},
				}
				if o := runSpec(t, r, spec); o.stdout != c.want {
					t.Errorf("%s %v: %s", top, c, o)
				}
			}
			for point, reason := range map[string]string{
				"missing": "does not exist", "link/point": "symbolic link", "etc": "symbolic link", "file": "only on a directory",
			} {
				spec.Mounts = []Mount{{Source: outer, Target: top, Writable: true}, {Source: inner, Target: filepath.Join(top, point)}}
				wantInvalid(t, r, spec, reason)
			}
		}
		if _, err := os.Lstat(outer + "/missing"); err == nil {
			t.Error("a mount point was created on the host")
		}
	})
}

func TestRangesOfAccountsAreMerged(t *testing.T) {
	cfg := Config{UIDBase: 100_000, UIDCount: 1000, HostUsers: []User{{1500, 50}}, AccountUIDs: []IDRange{{1000, 1999}, {10, 19}, {1900, 2099}}}
	users, _, err := idMaps(cfg)
	mustDo(t, err)
	for id, want := range map[uint32]int{10: 1000, 19: 1009, 1000: 1010, 2099: 2109, 20: 0, 2100: 0} {
		if got, _ := users.inside(id); got != want {
			t.Errorf("%d is %d inside, want %d", id, got, want)
		}
	}
	cfg.AccountGIDs = []IDRange{{1, 200_000}}
	if _, _, err := idMaps(cfg); err == nil {
		t.Error("a range around the sandboxes' own was accepted")
	}
}

func TestAccountMapKeepsEveryID(t *testing.T) {
	m := idMap{count: 10, extra: []IDRange{{100, 100}, {1000, 1999}}}
	for shown, want := range map[uint32]string{
		1500: "1500 511 1\n100 10 1\n1000 11 500\n1501 512 499\n",
		0:    "0 511 1\n100 10 1\n1000 11 500\n1501 512 499\n",
		1000: "1000 511 1\n1500 11 1\n100 10 1\n1001 12 499\n1501 512 499\n",
	} {
		if got := m.accountMap(1500, shown); got != want {
			t.Errorf("as %d: got %q, want %q", shown, got, want)
		}
	}
}
