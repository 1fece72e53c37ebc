package sandbox

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

// archive takes a kept folder.
type archive struct {
	bytes.Buffer
	most   int // bytes; then it fails
	closed bool
}

func (a *archive) Write(p []byte) (int, error) {
	if a.most > 0 && a.Len()+len(p) > a.most {
		return 0, errors.New("no room")
	}
	return a.Buffer.Write(p)
}

func (a *archive) Close() error { a.closed = true; return nil }

func keepFolder(t *testing.T, r *Runtime, script string, to *archive) outcome {
	t.Helper()
	spec := withDefaults(shell("cd /scratch\n" + script))
	spec.Scratch = &Scratch{Target: "/scratch", Bytes: 1 << 20, Inodes: 512}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var out, errs bytes.Buffer
	s, err := r.Start(ctx, spec, Streams{Stdout: &out, Stderr: &errs, Files: to})
	if err != nil {
		t.Fatal(err)
	}
	return outcome{s.Wait(), out.String(), errs.String()}
}

// A folder that is kept harms neither the node that reads it nor who unpacks it,
// whatever its task has left there.
func TestKeptFolder(t *testing.T) { both(t, testKeptFolder) }

func testKeptFolder(t *testing.T, r *Runtime) {
	a := &archive{}
	o := keepFolder(t, r, `set -e
		echo hello > plain
		chmod 755 plain
		mkdir sub locked
		echo inside > sub/file
		ln plain hard
		ln -s /etc/passwd link
		ln -s /etc sub/dir
		mkfifo fifo
		truncate -s 1T sparse
		truncate -s 4096 hole
		touch -d 2200-01-01 hole
		: > "$(printf 'a\nb')"
		: > "$(printf '\033[31mred')"
		: > "$(printf '\377')"
		: > '..\evil'
		echo shut > locked/file
		chmod 0 locked
		(i=0; while [ $i -lt 100 ]; do mkdir d; cd d; i=$((i+1)); done)
		(sleep 60 > /dev/null 2>&1 &)`, a)
	wantExit(t, o, 0)
	if !a.closed || o.Message != "" {
		t.Fatalf("closed %v: %s", a.closed, o)
	}
	got, list, total := map[string]string{}, "", 0
	for tr := tar.NewReader(a); ; {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(tr)
		if err != nil {
			t.Fatal(err)
		}
		total += len(b)
		if h.Name == KeptList {
			list = string(b)
			continue
		}
		if h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeDir || h.Mode&^0o777 != 0 || h.Uid != 0 || h.ModTime.After(time.Now()) {
			t.Errorf("%+v", h)
		}
		got[strings.TrimPrefix(h.Name, KeptFolder+"/")] = string(b)
	}
	for name, want := range map[string]string{"plain": "hello\n", "hard": "hello\n", "sub/file": "inside\n", "locked/file": "shut\n", "hole": string(make([]byte, 4096)), "d/d/": ""} {
		if s, ok := got[name]; !ok || s != want {
			t.Errorf("%s has %q, %v", name, s, ok)
		}
	}
	if total > 1<<20 {
		t.Errorf("%d bytes are in the archive", total)
	}
	for _, left := range []string{`"link": it is a symbolic link`, `"sub/dir": `, `"fifo": `, `"sparse": its 1099511627776 bytes`, `"a\nb": `, `"\x1b[31mred": `, `"\xff": `, `"..\\evil"`, "it lies too deep"} {
		if !strings.Contains(list, left) {
			t.Errorf("%s is not on the list:\n%s", left, list)
		}
	}
	for name := range got {
		if strings.Contains(name, "..") || strings.Contains(name, "link") || strings.Contains(name, "fifo") || strings.Contains(name, "sparse") {
			t.Errorf("%q is in the archive", name)
		}
	}
}

// Each of these sparse files would fit into the folder's 1 MiB by itself.
func TestKeptFilesShareTheFoldersSize(t *testing.T) {
	a := &archive{}
	wantExit(t, keepFolder(t, testRuntime(t, 0), "truncate -s 400K a b c d e", a), 0)
	leftOut := strings.Count(a.String(), "would exceed the scratch directory's size limit")
	if leftOut != 3 || a.Len() > 1<<20 {
		t.Errorf("%d of 5 files are left out of an archive of %d bytes, want 3", leftOut, a.Len())
	}
}

// What cannot be kept changes nothing of the task's end, and is said.
func TestFolderThatFindsNoRoom(t *testing.T) {
	r := testRuntime(t, 0)
	a := &archive{most: 64 << 10}
	o := keepFolder(t, r, "head -c 500K /dev/zero > file; exit 3", a)
	if o.ExitCode != 3 || a.closed || !strings.Contains(o.Message, "its scratch directory was not kept: ") || !strings.Contains(o.Message, "no room") {
		t.Errorf("closed %v: %s", a.closed, o)
	}
	// Also of one that is killed, here by a limit that it cannot meet before it writes.
	a = &archive{}
	spec := withDefaults(shell("echo part > /scratch/file; while :; do :; done"))
	spec.Scratch, spec.Limits.CPUTime = &Scratch{Target: "/scratch", Bytes: 1 << 20, Inodes: 64}, 200*time.Millisecond
	s, err := r.Start(t.Context(), spec, Streams{Files: a})
	if err != nil {
		t.Fatal(err)
	}
	if res := s.Wait(); res.Reason != EndCPUTime || !a.closed || !strings.Contains(a.String(), "part\n") {
		t.Errorf("closed %v: %+v", a.closed, res)
	}
}
