package hostmounts

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/outcome"
	"holdfast/sandbox"
)

func newExpected(t *testing.T, fstab string) *expected {
	dir := t.TempDir()
	e := &expected{fstab: filepath.Join(dir, "fstab"), record: filepath.Join(dir, recordFile), outcomes: outcome.NewTracker(time.Now)}
	if err := os.WriteFile(e.fstab, []byte(fstab), 0o600); err != nil {
		t.Fatal(err)
	}
	return e
}

func mountsAt(points ...string) []mount {
	mounts := []mount{{point: "/"}, {point: "/net", automount: true}}
	for _, point := range points {
		mounts = append(mounts, mount{point: point})
	}
	return mounts
}

// waitsFor returns the mount point for which a task with a path is postponed, or "".
func waitsFor(e *expected, path string, mounts []mount) string {
	_, err := e.require([]string{path}, mounts)
	if outage, ok := errors.AsType[*attempt.Outage](err); ok {
		return outage.Subject
	}
	return ""
}

func TestTaskWaitsForWhatFstabLists(t *testing.T) {
	e := newExpected(t, "# nfs:/old /old nfs defaults\n\nnfs:/lab /mnt/lab/ nfs nofail 0 0\r\n//a/b\t/mnt/my\\040share cifs\n"+
		"/dev/sdb /media/usb auto user,noauto\n/swap none swap sw\nnfs:/a /outer nfs ro\nnfs:/b /data nfs ro\nnfs:/c /net/c nfs ro\nalone\n")
	for path, want := range map[string]string{
		"/mnt/lab": "/mnt/lab", "/mnt/lab/project": "/mnt/lab", "/mnt/my share": "/mnt/my share", "/outer/file": "/outer",
		"/mnt": "", "/mnt/laboratory": "", "/old": "", "/media/usb": "", "/data/x": "", "/outer/inner/x": "", "/net/c": "",
	} {
		if got := waitsFor(e, path, mountsAt("/data", "/outer/inner")); got != want {
			t.Errorf("%s waits for %q, want %q", path, got, want)
		}
	}
}

func TestTaskWaitsForWhatWasMounted(t *testing.T) {
	before := newExpected(t, "")
	if err := before.checkOffered([]string{"/share/data", "/mnt"}, mountsAt("/share", "/mnt/unused", "/run/user/1")); err != nil {
		t.Fatal(err)
	}
	waitsFor(before, "/mnt/odd\nname/x", mountsAt("/share", "/mnt/odd\nname"))
	waitsFor(before, "/net/ada/x", mountsAt("/share", "/net/ada"))

	e := newExpected(t, "") // after a reboot
	e.record = before.record
	status := func(mounts []mount) (errs []string) {
		if err := e.checkOffered([]string{"/share/data", "/mnt"}, mounts); err != nil {
			t.Fatal(err)
		}
		for _, f := range e.outcomes.Failures() {
			errs = append(errs, f.Error)
		}
		return errs
	}
	if got, want := status(mountsAt()), "/share is not mounted, although "+e.record+" lists it"; !slices.Equal(got, []string{want}) {
		t.Errorf("the status has %q", got)
	}
	if got := status(mountsAt("/share")); got != nil {
		t.Errorf("with the share, the status has %q", got)
	}
	for path, want := range map[string]string{"/share/data": "/share", "/mnt/odd\nname": "/mnt/odd\nname", "/mnt/unused": "", "/net/ada": ""} {
		if got := waitsFor(e, path, mountsAt()); got != want {
			t.Errorf("%q waits for %q, want %q", path, got, want)
		}
	}

	text, _ := os.ReadFile(e.record)
	if err := os.WriteFile(e.record, []byte(strings.Replace(string(text), "\"/share\"\n", "", 1)), 0); err != nil {
		t.Fatal(err)
	}
	if got := waitsFor(e, "/share/data", mountsAt()); got != "" || len(status(mountsAt("/mnt/odd\nname"))) > 0 {
		t.Errorf("after the change was accepted, a task waits for %q, and the status has %v", got, e.outcomes.Failures())
	}
}

func TestJobNeverSeesABareMountPoint(t *testing.T) {
	e := newExpected(t, "nfs:/a /apps nfs ro\nnfs:/b /lab/raw nfs ro\n")
	job := func(paths ...string) *sandbox.Spec {
		spec := &sandbox.Spec{Account: &sandbox.HostAccount{}}
		for _, path := range paths {
			spec.Account.Offered = append(spec.Account.Offered, sandbox.OfferedPath{Path: path})
		}
		return spec
	}
	if err := e.guardOffers(job("/apps"), []string{"/apps"}, mountsAt()); !errors.As(err, new(*attempt.Outage)) {
		t.Errorf("a job without its offered share starts: %v", err)
	}
	spec := job("/apps", "/lab")
	err := e.guardOffers(spec, []string{"/"}, mountsAt())
	want := []sandbox.OfferedPath{{Path: "/apps", Closed: "it is not mounted"}, {Path: "/lab"}, {Path: "/lab/raw", Closed: "it is not mounted"}}
	if got := spec.UsableOffers(); err != nil || !slices.Equal(got, want) {
		t.Errorf("with the root on offer: %+v, %v", got, err)
	}
}
