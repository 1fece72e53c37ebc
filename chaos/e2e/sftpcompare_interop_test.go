//go:build interop

package e2e

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/sync/errgroup"
)

const (
	sftpSeeds, sftpSteps = 30, 300
	// latestSetTime tells the times that requests have set from those of the clock.
	latestSetTime = 1_000_000_000
)

// sftpTypes are in the order of their numbers. Any other request is an extension of OpenSSH.
var sftpTypes = strings.Fields("- init - open close read write lstat fstat setstat fsetstat opendir readdir remove mkdir rmdir realpath stat rename readlink symlink")

// sftpPaths are few, so that requests meet. None leads out of its directory, even through a link to another.
var sftpPaths = []string{"a", "b", "c", "a", "b", "d", "e", "d/a", "d/b", "e/a", "d/../c", "é \xff"}

// sftpPeer sends requests without awaiting their responses, as sshfs does, which no library's client can.
type sftpPeer struct {
	t   *testing.T
	in  io.Writer
	out io.Reader
	top string // an empty directory

	unsent     []byte
	asked      []string
	transcript []string
}

func (r *researcher) compareSFTP(t *testing.T) {
	const nobody = 65534
	top, err := os.MkdirTemp("", "sftp")
	loginOK(t, err)
	defer os.RemoveAll(top)
	loginOK(t, os.Chown(top, nobody, nobody))
	server := r.command("/usr/lib/openssh/sftp-server", "-u", "022")
	server.Dir = top
	server.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	through := func(arguments, top string) *sftpPeer {
		return startSFTP(t, r.command("/bin/sh", "-c", "exec ssh "+arguments), top)
	}
	compareSeeds(t, "native", through("-s native.holdfast sftp", "/work"), startSFTP(t, server, top))
	// gVisor's system calls differ from Linux's in corners, so there OpenSSH's server runs on gVisor too.
	compareSeeds(t, "gvisor", through("-s gvisor.holdfast sftp", "/work"), through("gvisor.holdfast "+server.Path, "/home/ann"))
}

func compareSeeds(t *testing.T, runtime string, ours, reference *sftpPeer) {
	requests := 0
	for seed := range uint64(sftpSeeds) {
		want := reference.play(seed)
		requests += len(want)
		for i, got := range ours.play(seed) {
			if got != want[i] {
				t.Errorf("%s, seed %d, request %d:\n got %q\nwant %q", runtime, seed, i, got, want[i])
				break
			}
		}
	}
	t.Logf("%s: compared %d responses", runtime, requests)
}

func startSFTP(t *testing.T, server *exec.Cmd, top string) *sftpPeer {
	in, err := server.StdinPipe()
	loginOK(t, err)
	out, err := server.StdoutPipe()
	loginOK(t, err)
	loginOK(t, server.Start())
	t.Cleanup(func() {
		in.Close()
		_ = server.Wait() // a failure has shown in its responses
	})
	p := &sftpPeer{t: t, in: in, out: bufio.NewReader(out), top: top}
	p.ask("init")
	p.flush()
	return p
}

// sftpHandle differs between servers, so a transcript shows what was opened.
type sftpHandle struct{ id, opened string }

// play sends a seed's requests, reads back what they have left, and returns the transcript.
func (p *sftpPeer) play(seed uint64) []string {
	p.transcript = nil
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	dir := fmt.Sprintf("%s/seed%d/", p.top, seed)
	path := func() string { return dir + pick(sftpPaths...) }
	p.ask("mkdir", dir, 0)
	p.ask("mkdir", dir+"d", 0)
	var handles [3]sftpHandle
	for range sftpSteps {
		h := &handles[random.IntN(len(handles))]
		switch n := random.IntN(20); {
		case n == 0 || h.id == "":
			p.ask("close", *h)
			const readWriteCreate = 1 | 2 | 8
			*h = p.open("open", path(), random.IntN(64)|random.IntN(2)*readWriteCreate, randomAttributes(random))
		case n < 8:
			p.ask("write", *h, random.Uint64N(40_000), bytes.Repeat([]byte{byte(random.Uint32())}, 1<<random.IntN(16)))
		case n < 10:
			p.ask("read", *h, random.Uint64N(40_000), 1+random.IntN(100_000))
		case n < 11:
			p.ask(pick("fstat", "fstat", "fstat", "fsync"), *h)
		case n < 12:
			p.ask("fsetstat", *h, randomAttributes(random))
		case n < 14:
			p.ask(pick("setstat", "lsetstat", "mkdir"), path(), randomAttributes(random))
		case n < 17:
			p.ask(pick("stat", "lstat", "remove", "remove", "rmdir", "realpath", "readlink"), path())
		case n < 19:
			p.ask(pick("rename", "posix-rename", "hardlink"), path(), path())
		default:
			p.ask("symlink", pick(sftpPaths...), path())
		}
	}
	for _, h := range handles {
		p.ask("close", h)
	}
	for _, name := range sftpPaths {
		h := p.open("open", dir+name, 1, 0)
		p.ask("read", h, uint64(0), 250_000)
		p.ask("close", h)
	}
	for _, name := range []string{"", "d", "e"} {
		h := p.open("opendir", dir+name)
		p.ask("readdir", h)
		p.ask("readdir", h)
		p.ask("close", h)
	}
	p.flush()
	return p.transcript
}

// randomAttributes has any of a size, a mode and times, after their flags.
func randomAttributes(random *rand.Rand) []uint32 {
	words := []uint32{0}
	add := func(flag uint32, values ...uint32) {
		if random.IntN(3) == 0 {
			words[0] |= flag
			words = append(words, values...)
		}
	}
	add(1, 0, random.Uint32N(50_000))
	add(4, []uint32{0o777, 0o755, 0o700, 0o750, 0o640, 0o500}[random.IntN(6)])
	add(8, random.Uint32N(latestSetTime), random.Uint32N(latestSetTime))
	return words
}

// ask queues a request. Its ID is always 3, which init takes for the version.
func (p *sftpPeer) ask(request string, fields ...any) {
	text := func(s string) []byte { return ssh.Marshal(struct{ S string }{s}) }
	packet := append([]byte{200, 0, 0, 0, 3}, text(request+"@openssh.com")...)
	if kind := slices.Index(sftpTypes, request); kind > 0 {
		packet = []byte{byte(kind), 0, 0, 0, 3}
	}
	for _, field := range fields {
		switch v := field.(type) {
		case string:
			packet = append(packet, text(v)...)
		case sftpHandle:
			packet = append(packet, text(v.id)...)
			field = v.opened
		case []byte:
			packet = append(packet, text(string(v))...)
			field = len(v)
		case int:
			packet = binary.BigEndian.AppendUint32(packet, uint32(v))
		default:
			packet, _ = binary.Append(packet, binary.BigEndian, v) // they have fixed sizes
		}
		request += fmt.Sprint(" ", field)
	}
	p.unsent = append(p.unsent, text(string(packet))...)
	p.asked = append(p.asked, request)
}

func (p *sftpPeer) open(request string, fields ...any) sftpHandle {
	p.ask(request, fields...)
	kind, body := p.flush()
	if kind != sftpHandleResponse {
		return sftpHandle{}
	}
	return sftpHandle{string(body[4:]), fmt.Sprint(fields...)}
}

// flush sends the queued requests at once, and returns the last response.
func (p *sftpPeer) flush() (kind byte, body []byte) {
	var sending errgroup.Group
	sending.Go(func() error {
		_, err := p.in.Write(p.unsent)
		return err
	})
	for _, request := range p.asked {
		var length uint32
		loginOK(p.t, binary.Read(p.out, binary.BigEndian, &length))
		packet := make([]byte, length)
		_, err := io.ReadFull(p.out, packet)
		loginOK(p.t, err)
		kind, body = packet[0], packet[5:]
		p.transcript = append(p.transcript, strings.ReplaceAll(request+": "+p.describe(kind, body), p.top, ""))
	}
	loginOK(p.t, sending.Wait())
	p.unsent, p.asked = nil, nil
	return kind, body
}

const (
	sftpStatusResponse = 101 + iota
	sftpHandleResponse
	sftpDataResponse
	sftpNamesResponse
	sftpAttributesResponse
)

// describe leaves out what depends on the machine: owners, the clock, and the order and size of directories.
func (p *sftpPeer) describe(kind byte, body []byte) string {
	switch kind {
	case sftpStatusResponse:
		return fmt.Sprint("status ", binary.BigEndian.Uint32(body))
	case sftpDataResponse:
		return fmt.Sprintf("%d bytes with CRC %x", len(body)-4, crc32.ChecksumIEEE(body))
	case sftpAttributesResponse:
		text, _ := p.describeAttributes(body)
		return text
	case sftpNamesResponse:
		var entries []string
		for body = body[4:]; len(body) > 0; {
			var entry struct {
				Name, Line string
				Rest       []byte `ssh:"rest"`
			}
			loginOK(p.t, ssh.Unmarshal(body, &entry))
			var attributes string
			attributes, body = p.describeAttributes(entry.Rest)
			if entry.Name == ".." {
				attributes = ""
			}
			entries = append(entries, entry.Name+" "+attributes)
		}
		slices.Sort(entries)
		return strings.Join(entries, ", ")
	}
	return fmt.Sprint("type ", kind)
}

func (p *sftpPeer) describeAttributes(body []byte) (text string, rest []byte) {
	if binary.BigEndian.Uint32(body) == 0 {
		return "", body[4:]
	}
	var a struct {
		Flags                              uint32
		Size                               uint64
		UID, GID, Mode, Accessed, Modified uint32
		Rest                               []byte `ssh:"rest"`
	}
	loginOK(p.t, ssh.Unmarshal(body, &a))
	if a.Mode&syscall.S_IFMT == syscall.S_IFDIR {
		a.Size = 0
	}
	return fmt.Sprintf("mode %o size %d time %d", a.Mode, a.Size, min(a.Modified, latestSetTime)), a.Rest
}
