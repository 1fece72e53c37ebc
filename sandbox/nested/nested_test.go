package nested

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/loopfs"
)

func mustDo(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// newVolume returns the three directories of Revive on ext4, as a workspace has them.
func newVolume(t *testing.T) (to, stored, upper string) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("needs root")
	}
	const size = 8 << 20
	image, err := os.OpenFile("/var/tmp", os.O_RDWR|unix.O_TMPFILE, 0o600)
	mustDo(t, err)
	defer image.Close()
	mustDo(t, image.Truncate(size), loopfs.Format{Size: size}.Write(t.Context(), image, "/var/tmp"))
	mount, err := loopfs.MountImage(image)
	mustDo(t, err)
	t.Cleanup(func() { mount.Close() })
	top := linux.ProcPath(mount)
	to, stored, upper = top+"/to/", top+"/stored/", top+"/upper/"
	mustDo(t, os.Mkdir(to, 0o700), os.Mkdir(stored, 0o700), os.Mkdir(upper, 0o700))
	return to, stored, upper
}

func openDir(t *testing.T, name string) *os.File {
	dir, err := os.Open(name)
	mustDo(t, err)
	t.Cleanup(func() { dir.Close() })
	return dir
}

func statOf(t *testing.T, name string) (st unix.Stat_t) {
	t.Helper()
	mustDo(t, unix.Lstat(name, &st))
	return st
}

func attributeOf(name, attribute string) string {
	value := make([]byte, 16)
	n, _ := unix.Getxattr(name, attribute, value)
	return string(value[:max(n, 0)])
}

func TestMarkersBecomeWhiteouts(t *testing.T) {
	to, stored, upper := newVolume(t)
	mustDo(t, os.Mkdir(stored+"opaque", 0o755), os.Mkdir(stored+WhiteoutPrefix+"dir", 0o755), os.WriteFile(stored+WhiteoutPrefix+"text", []byte("x"), 0o644))
	for _, name := range []string{"opaque/" + OpaqueName, WhiteoutPrefix + "gone", WhiteoutPrefix, WhiteoutPrefix + "both", "both"} {
		mustDo(t, os.WriteFile(stored+name, nil, 0o644))
	}
	mustDo(t, unix.Mkfifo(stored+WhiteoutPrefix+"pipe", 0o600), unix.Mknod(stored+"socket", unix.S_IFSOCK, 0), unix.Mknod(stored+"device", unix.S_IFCHR, int(unix.Mkdev(1, 3))))
	dir := openDir(t, to)
	if IsLive(int(dir.Fd())) {
		t.Error("it is live before it is revived")
	}
	mustDo(t, Revive(t.Context(), dir, openDir(t, stored), openDir(t, upper)))
	for name, want := range map[string]uint32{
		"gone": unix.S_IFCHR, "both": unix.S_IFREG, WhiteoutPrefix: unix.S_IFREG, WhiteoutPrefix + "text": unix.S_IFREG,
		WhiteoutPrefix + "dir": unix.S_IFDIR, WhiteoutPrefix + "pipe": unix.S_IFIFO,
	} {
		if st := statOf(t, to+name); st.Mode&unix.S_IFMT != want || st.Rdev != 0 {
			t.Errorf("%s has mode %o and device %d, want type %o", name, st.Mode, st.Rdev, want)
		}
	}
	for _, name := range []string{WhiteoutPrefix + "gone", "opaque/" + OpaqueName, "socket", "device"} {
		if _, err := os.Lstat(to + name); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s was copied", name)
		}
	}
	if attributeOf(to+"opaque", OpaqueAttr) != "y" || attributeOf(to, hostOpaqueAttr) != "y" || !IsLive(int(dir.Fd())) {
		t.Error("a directory lacks its mark")
	}
}

func TestFilesAreRevivedWhole(t *testing.T) {
	to, stored, upper := newVolume(t)
	const holeBytes = 1 << 20
	sparse, err := os.Create(stored + "file")
	mustDo(t, err)
	_, errFirst := sparse.WriteAt([]byte("first"), 0)
	_, errLast := sparse.WriteAt([]byte("last"), holeBytes)
	mustDo(t, errFirst, errLast, sparse.Truncate(2*holeBytes), sparse.Close())
	then := time.Unix(1e9, 5)
	mustDo(t,
		os.Mkdir(stored+"dir", 0o700), os.Link(stored+"file", stored+"dir/same"), os.Symlink("file", stored+"link"),
		os.Mkdir(upper+"dir", 0o700), os.WriteFile(upper+"dir/new", nil, 0o644), os.WriteFile(stored+"dir/new", nil, 0o644),
		os.Chown(stored+"file", 1, 2), os.Chown(stored+"dir", 3, 4), os.Lchown(stored+"link", 5, 6),
		unix.Chmod(stored+"file", 0o4751), unix.Chmod(stored+"dir", 0o1770),
		unix.Setxattr(stored+"file", "user.a", []byte("kept"), 0), unix.Setxattr(stored+"file", "trusted.a", []byte("host's"), 0),
		os.Chtimes(stored+"file", then.Add(time.Hour), then), os.Chtimes(stored+"dir", then.Add(time.Hour), then),
	)
	mustDo(t, Revive(t.Context(), openDir(t, to), openDir(t, stored), openDir(t, upper)))
	for _, name := range []string{"file", "dir", "link"} {
		got, want := statOf(t, to+name), statOf(t, stored+name)
		if got.Mode != want.Mode || got.Uid != want.Uid || got.Gid != want.Gid || got.Mtim != want.Mtim || got.Size != want.Size {
			t.Errorf("%s:\n got %+v\nwant %+v", name, got, want)
		}
	}
	got, errGot := os.ReadFile(to + "link")
	want, errWant := os.ReadFile(stored + "file")
	mustDo(t, errGot, errWant)
	if used := statOf(t, to+"file").Blocks * 512; string(got) != string(want) || used >= holeBytes {
		t.Errorf("the content differs, or its holes were filled: it uses %d bytes", used)
	}
	for name, same := range map[string]string{to + "dir/same": to + "file", to + "dir/new": upper + "dir/new"} {
		if statOf(t, name).Ino != statOf(t, same).Ino {
			t.Errorf("%s is a copy of %s, want a link", name, same)
		}
	}
	if user, trusted := attributeOf(to+"file", "user.a"), attributeOf(to+"file", "trusted.a"); user != "kept" || trusted != "" {
		t.Errorf("its attributes are %q and %q, want only the user's", user, trusted)
	}
}

func TestInterruptedCopyIsNotLive(t *testing.T) {
	to, stored, upper := newVolume(t)
	mustDo(t, os.WriteFile(stored+"file", nil, 0o644))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	dir := openDir(t, to)
	if err := Revive(ctx, dir, openDir(t, stored), openDir(t, upper)); !errors.Is(err, context.Canceled) || IsLive(int(dir.Fd())) {
		t.Errorf("live: %t, %v", IsLive(int(dir.Fd())), err)
	}
}
