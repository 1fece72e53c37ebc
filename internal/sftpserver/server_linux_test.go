package sftpserver

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// connect returns a client of a server in an empty directory.
func connect(t *testing.T) *sftp.Client {
	t.Chdir(t.TempDir())
	ours, theirs := net.Pipe()
	served := make(chan error)
	go func() { served <- Serve(theirs, theirs, io.Discard) }()
	c := must(sftp.NewClientPipe(ours, ours))
	t.Cleanup(func() {
		c.Close()
		check(t, <-served)
	})
	return c
}

func packet(kind byte, body any) []byte {
	return ssh.Marshal(struct{ Packet []byte }{append([]byte{kind, 0, 0, 0, 0}, ssh.Marshal(body)...)})
}

// An archiver goes back to fill in a header, and sshfs sends both writes without waiting.
func TestOverlappingWritesKeepTheirOrder(t *testing.T) {
	t.Chdir(t.TempDir())
	type write struct {
		Handle string
		Offset uint64
		Data   []byte
	}
	want := make([]byte, 64<<10)
	in := bytes.NewBuffer(packet(typeOpen, openRequest{"file", openWrite | openCreate, make([]byte, 4)}))
	in.Write(packet(typeWrite, write{"1", 0, want}))
	random := rand.New(rand.NewPCG(1, 1))
	for i := range 500 {
		w := write{"1", random.Uint64N(32 << 10), bytes.Repeat([]byte{byte(i)}, 1<<random.IntN(16))}
		copy(want[w.Offset:], w.Data)
		in.Write(packet(typeWrite, w))
	}
	check(t, Serve(in, io.Discard, io.Discard))
	if !bytes.Equal(must(os.ReadFile("file")), want) {
		t.Error("the file is not the result of its writes in order")
	}
}

func TestAppendKeepsAnotherWritersLine(t *testing.T) {
	f := must(connect(t).OpenFile("log", os.O_WRONLY|os.O_CREATE|os.O_APPEND))
	check(t, os.WriteFile("log", []byte("theirs\n"), 0o600))
	must(f.Write([]byte("ours\n")))
	check(t, f.Sync())
	if got := string(must(os.ReadFile("log"))); got != "theirs\nours\n" {
		t.Errorf("got %q", got)
	}
}

func TestRefusalsLoseNothing(t *testing.T) {
	c := connect(t)
	check(t, os.WriteFile("a", []byte("a"), 0o600), os.WriteFile("b", []byte("b"), 0o600))
	if c.RemoveDirectory("a") == nil || c.Rename("a", "b") == nil {
		t.Error("rmdir deleted a file, or rename replaced one")
	}
	check(t, c.PosixRename("a", "b"))
	if got := string(must(os.ReadFile("b"))); got != "a" {
		t.Errorf("got %q", got)
	}
}

func TestHandleFollowsItsFile(t *testing.T) {
	c := connect(t)
	f := must(c.Create("old"))
	check(t, c.Rename("old", "new"), os.WriteFile("old", []byte("other"), 0o600), f.Truncate(2), c.Chtimes("new", time.Unix(1, 0), time.Unix(2, 0)))
	if info := must(f.Stat()); info.Size() != 2 || info.ModTime().Unix() != 2 || must(c.Stat("old")).Size() != 5 {
		t.Errorf("the handle's file has %d bytes and the time %v", info.Size(), info.ModTime())
	}
}

func TestLongListing(t *testing.T) {
	c := connect(t)
	const files = 2*entriesPerReply + 1
	for i := range files {
		check(t, os.WriteFile(fmt.Sprintf("%0255d", i), nil, 0o600))
	}
	if n := len(must(c.ReadDir("."))); n != files {
		t.Errorf("listed %d of %d files", n, files)
	}
}

func TestRealPath(t *testing.T) {
	c := connect(t)
	top := must(c.Getwd())
	check(t, c.MkdirAll("a/b"), c.Symlink("a/b", "link"), c.Symlink(top+"/a/new", "dangling"), c.Symlink("loop", "loop"))
	for name, want := range map[string]string{
		"": top, "/": "/", "link/..": top + "/a", "link//new": top + "/a/b/new", "dangling": top + "/a/new", "loop": "", "missing/new": "",
	} {
		if got, err := c.RealPath(name); got != want {
			t.Errorf("%q: got %q and %v, want %q", name, got, err, want)
		}
	}
}

func TestMalformedRequestsGetAStatus(t *testing.T) {
	for kind := byte(typeOpen); kind != 0; kind++ {
		var out bytes.Buffer
		check(t, Serve(bytes.NewReader(packet(kind, struct{ Length uint32 }{9})), &out, io.Discard))
		if code := binary.BigEndian.Uint32(out.Bytes()[4+headerBytes:]); code != statusBadMessage && code != statusUnsupported {
			t.Errorf("type %d: got %x", kind, out.Bytes())
		}
	}
	if Serve(bytes.NewReader([]byte("Last login")), io.Discard, io.Discard) == nil {
		t.Error("text was accepted")
	}
}

func FuzzAttributes(f *testing.F) {
	const all = hasSize | hasOwner | hasMode | hasTimes
	f.Add(ssh.Marshal(attributes{all, 1, 2, 3, 4, 5, 6}))
	f.Fuzz(func(t *testing.T, text []byte) {
		if a, err := parseAttributes(text); err == nil && a.Flags&all == all && !bytes.HasPrefix(text, ssh.Marshal(a)) {
			t.Errorf("%x was read as %+v", text, a)
		}
	})
}
