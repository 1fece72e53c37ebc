//go:build gvisor

package e2e

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"golang.org/x/net/dns/dnsmessage"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
	"holdfast/client"
)

// networkCase is what a program does, and what it and the server must observe.
type networkCase struct {
	name       string
	steps      string // of testdata/netprobe, separated by |
	port       string // of the server on granted.test, if there is one
	serve      func(*peer)
	want, seen string
}

// peer is the server's end of a connection.
type peer struct {
	*net.TCPConn
	tls      *tls.Config
	seen     chan<- string
	accepted *atomic.Int32
	crowd    func() // ends full
	full     context.Context
}

func (p *peer) reset() { _ = p.SetLinger(0) }

// report passes on the rest of what the program sends, and how that ends.
func (p *peer) report() {
	text, err := io.ReadAll(p)
	if errors.Is(err, syscall.ECONNRESET) {
		text = append(text, "<reset>"...)
	} else if err != nil {
		text = append(text, err.Error()...)
	}
	p.seen <- string(text)
}

func resetAfterPart(p *peer) {
	fmt.Fprint(p, "part")
	_, _ = p.Read(make([]byte, 1))
	p.reset()
}

func halfCloseFirst(p *peer) {
	fmt.Fprint(p, "question")
	_ = p.CloseWrite()
	p.report()
}

func answerAtTheEnd(p *peer) {
	p.report()
	fmt.Fprint(p, "answer")
}

func awaitReset(p *peer) {
	_, _ = p.Read(make([]byte, 1))
	fmt.Fprint(p, "ready")
	p.report()
}

func greetOverTLS(p *peer) {
	conn := tls.Server(p, p.tls)
	fmt.Fprintf(conn, "hello")
	conn.Close()
}

// respondAndReset breaks off once the response has left.
func respondAndReset(response string) func(*peer) {
	return func(p *peer) {
		if _, err := http.ReadRequest(bufio.NewReader(p)); err == nil {
			fmt.Fprint(p, response)
			p.reset()
		}
	}
}

// respondInACrowd keeps all connections open until they reach egress.max_connections.
func respondInACrowd(p *peer) {
	if p.accepted.Add(1) == 128 {
		p.crowd()
	}
	<-p.full.Done()
	fmt.Fprint(p, "file")
}

const (
	brokenChunks = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\npart\r\n"
	brokenBody   = "HTTP/1.0 200 OK\r\n\r\npart"
	oldRequest   = "send=GET / HTTP/1.0\r\nHost: granted.test\r\n\r\n"
)

var networkCases = []networkCase{
	{"the server resets", "dial=granted.test:7|await=part|send=.|rest", "7", resetAfterPart, "part<rest: reset>", ""},
	{"the server resets a tunnel", "tunnel=granted.test:7|await=part|send=.|rest", "7", resetAfterPart, "part<rest: reset>", ""},
	{"the program resets", "dial=granted.test:7|send=.|await=ready|reset", "7", awaitReset, "ready", "<reset>"},
	{"the program resets a tunnel", "tunnel=granted.test:7|send=.|await=ready|reset", "7", awaitReset, "ready", "<reset>"},
	{"the server half-closes", "dial=granted.test:7|rest|send=answer|half-close", "7", halfCloseFirst, "question", "answer"},
	{"the server half-closes a tunnel", "tunnel=granted.test:7|rest|send=answer|half-close", "7", halfCloseFirst, "question", "answer"},
	{"the program half-closes", "dial=granted.test:7|send=question|half-close|rest", "7", answerAtTheEnd, "answer", "question"},
	{"the program half-closes a tunnel", "tunnel=granted.test:7|send=question|half-close|rest", "7", answerAtTheEnd, "answer", "question"},
	{"the program sends and exits", "dial=granted.test:7|send=last words", "7", (*peer).report, "", "last words"},
	{"broken chunks", "get-without-proxy=http://granted.test/", "80", respondAndReset(brokenChunks), "<get-without-proxy: reset>", ""},
	{"broken chunks through the variables", "get=http://granted.test/", "80", respondAndReset(brokenChunks), "<get: reset>", ""},
	{"a broken body without a length", "dial=granted.test:80|" + oldRequest + "|discard", "80", respondAndReset(brokenBody), "<discard: reset>", ""},
	{"the first host is down", "dial=other.test:7|dial=granted.test:7|rest", "7", func(p *peer) { fmt.Fprint(p, "second") }, "<dial: refused>second", ""},
	{"a web server is down", "dial=granted.test:80|dial=granted.test:443", "", nil, "<dial: refused><dial: refused>", ""},
	{"TLS without a server name", "dial=granted.test:7|tls|rest", "7", greetOverTLS, "hello", ""},
	{"the image's CA", "dial=granted.test:443|tls=granted.test|rest", "443", greetOverTLS, "hello", ""},
	{"the image's NO_PROXY", "no-proxy=.corp.test", "", nil, "true", ""},
	{"a pool keeps closed connections", "pool=granted.test:7", "7", func(p *peer) { fmt.Fprint(p, "file") }, "200", ""},
	{"parallel fetches", "parallel=granted.test:7", "7", respondInACrowd, "200", ""},
	{"SRV and TXT", "records=granted.test", "", nil, "other.test.:27017 [replicaSet=a]", ""},
}

// listen starts the case's server, and returns what it observes.
func (c networkCase) listen(t *testing.T, config *tls.Config) <-chan string {
	seen := make(chan string, 1)
	if c.serve == nil {
		return seen
	}
	l, err := net.Listen("tcp", "10.77.0.10:"+c.port)
	loginOK(t, err)
	full, crowd := context.WithCancel(t.Context())
	var accepted atomic.Int32
	var running sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		crowd()
		running.Wait()
	})
	running.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			_ = conn.SetDeadline(time.Now().Add(time.Minute))
			running.Go(func() {
				defer conn.Close()
				c.serve(&peer{conn.(*net.TCPConn), config, seen, &accepted, crowd, full})
			})
		}
	})
	return seen
}

// serveRecords is the name server of the isolated network. Addresses are in its /etc/hosts.
func serveRecords(t *testing.T) {
	socket, err := net.ListenPacket("udp", "127.0.0.1:53")
	loginOK(t, err)
	t.Cleanup(func() { socket.Close() })
	records := map[string]dnsmessage.ResourceBody{
		"TypeSRV _mongodb._tcp.granted.test.": &dnsmessage.SRVResource{Port: 27017, Target: dnsmessage.MustNewName("other.test.")},
		"TypeTXT granted.test.":               &dnsmessage.TXTResource{TXT: []string{"replicaSet=a"}},
	}
	go func() {
		query := make([]byte, 1500)
		for n, from, err := socket.ReadFrom(query); err == nil; n, from, err = socket.ReadFrom(query) {
			var m dnsmessage.Message
			if m.Unpack(query[:n]) != nil {
				continue
			}
			q := m.Questions[0]
			m.Response, m.Authoritative = true, true
			if body := records[q.Type.String()+" "+q.Name.String()]; body != nil {
				m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: body}}
			}
			response, _ := m.Pack()
			_, _ = socket.WriteTo(response, from)
		}
	}()
}

// TestGatewayBehavesLikeANetwork requires the same outcomes directly and on both runtimes.
func TestGatewayBehavesLikeANetwork(t *testing.T) {
	suite.Mark(t, suite.Full)
	if repeatedInIsolation(t) {
		return
	}
	dir := scratch(t)
	build := exec.Command("go", "build", "-o", dir, "./testdata/netprobe")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	config := newCertificate(t, dir)
	serveRecords(t)
	variables := func(root string) []string {
		return []string{"NODE_EXTRA_CA_CERTS=" + root + "/tls.pem", "NO_PROXY=.corp.test"}
	}

	ctx := bounded(t)
	cl := dial(t, start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm, "HOLDFAST_SANDBOX_EGRESS_ALLOW=10.77.0.0/24"}}))
	var archive bytes.Buffer
	loginOK(t, tarball.Write(name.MustParseReference("probe:1"), imageOfFiles(t, variables(""), dir+"/netprobe", dir+"/tls.pem"), &archive))
	_, err := cl.ImportImage(ctx, "probe:1", bytes.NewReader(archive.Bytes()), nil)
	loginOK(t, err)

	run := func(t *testing.T, way string, steps []string) string {
		ctx := bounded(t)
		if way == "direct" {
			cmd := exec.CommandContext(ctx, dir+"/netprobe", steps...)
			cmd.Env = variables(dir)
			out, _ := cmd.CombinedOutput()
			return string(out)
		}
		task, err := cl.Wait(ctx, submit(t, ctx, cl, client.TaskSpec{
			Runtime: way, Image: "probe:1", Command: append([]string{"/netprobe"}, steps...), DiskBytes: 64 << 20,
			AllowHosts: []string{"granted.test", "granted.test:7", "other.test:7"}, Resources: client.Resources{CPUMillis: 1000},
		}).ID)
		loginOK(t, err)
		return task.Result.Tail + task.Result.Message
	}
	for _, c := range networkCases {
		for _, way := range []string{"direct", "native", "gvisor"} {
			t.Run(c.name+"/"+way, func(t *testing.T) {
				seen := c.listen(t, config)
				if got := run(t, way, strings.Split(c.steps, "|")); got != c.want {
					t.Fatalf("the program observed %.500q, want %q", got, c.want)
				}
				if c.seen == "" {
					return
				}
				if got := <-seen; got != c.seen {
					t.Errorf("the server observed %q, want %q", got, c.seen)
				}
			})
		}
	}
}
