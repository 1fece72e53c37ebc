package setgid

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
)

// This process is the caller, and the directories are its own.
func TestChmodChangesOnlyTheDirectoryThatTheCallerNames(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("needs root")
	}
	top := t.TempDir()
	if err := errors.Join(os.Mkdir(top+"/dir", 0o700), os.WriteFile(top+"/file", nil, 0o600), os.Symlink("dir", top+"/link")); err != nil {
		t.Fatal(err)
	}
	parent, errParent := openPath(top)
	dir, errDir := openPath(top + "/dir")
	if err := errors.Join(errParent, errDir); err != nil {
		t.Fatal(err)
	}
	defer linux.CloseAll([]int{parent, dir})
	const cwd, noFollow = unix.AT_FDCWD, unix.AT_SYMLINK_NOFOLLOW
	for name, c := range map[string]struct {
		target             Target
		mode               uint32
		gone, become, want error
	}{
		"absolute":                {target: Target{Dir: -5, Path: top + "/dir"}},
		"relative":                {target: Target{Dir: parent, Path: "dir"}},
		"through a link":          {target: Target{Dir: parent, Path: "link"}},
		"a descriptor":            {target: Target{Dir: dir, Flags: unix.AT_EMPTY_PATH}},
		"a descriptor in /proc":   {target: Target{Dir: cwd, Path: fmt.Sprint("/proc/self/fd/", dir)}},
		"below one in /dev":       {target: Target{Dir: cwd, Path: fmt.Sprint("/dev/fd/", parent, "/dir"), Flags: noFollow}},
		"the link in /proc":       {target: Target{Dir: cwd, Path: fmt.Sprint("/proc/self/fd/", dir), Flags: noFollow}, want: unix.EPERM},
		"another link of /proc":   {target: Target{Dir: cwd, Path: "/proc/self/root" + top + "/dir"}, want: unix.ELOOP},
		"the link itself":         {target: Target{Dir: parent, Path: "link", Flags: noFollow}, want: unix.EPERM},
		"a file":                  {target: Target{Dir: parent, Path: "file"}, want: unix.EPERM},
		"setuid":                  {target: Target{Dir: parent, Path: "dir"}, mode: unix.S_ISUID, want: unix.EPERM},
		"no path":                 {target: Target{Dir: dir}, want: unix.ENOENT},
		"an unknown flag":         {target: Target{Dir: parent, Path: "dir", Flags: unix.AT_REMOVEDIR}, want: unix.EINVAL},
		"a closed descriptor":     {target: Target{Dir: 1 << 29, Path: "dir"}, want: unix.EBADF},
		"the caller is gone":      {target: Target{Dir: parent, Path: "dir"}, gone: unix.ESRCH, want: unix.ESRCH},
		"its user is not assumed": {target: Target{Dir: parent, Path: "dir"}, become: unix.EAGAIN, want: unix.EAGAIN},
	} {
		if err := unix.Chmod(top+"/dir", 0o700); err != nil {
			t.Fatal(err)
		}
		caller := Caller{Thread: os.Getpid(), StillWaits: func() error { return c.gone }, Become: func() error { return c.become }}
		err := linux.AwaitThread(func() error { return Chmod{c.target, 0o2750 | c.mode}.Apply(caller) })
		var st unix.Stat_t
		if err := unix.Fstat(dir, &st); err != nil {
			t.Fatal(err)
		}
		if changed := st.Mode&0o7777 == 0o2750; !errors.Is(err, c.want) || changed != (c.want == nil) {
			t.Errorf("%s: got %v and mode %o, want %v", name, err, st.Mode, c.want)
		}
	}
}
