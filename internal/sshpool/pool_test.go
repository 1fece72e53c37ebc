package sshpool

import (
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/crypto/ssh/knownhosts"

	"holdfast/chaos/suite"
	"holdfast/internal/sshpool/sshtest"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// fixture is a server, and a home directory whose key it accepts.
type fixture struct {
	t      testing.TB
	server *sshtest.Server
	key    ed25519.PrivateKey
	opt    Options
	target Target
}

func newFixture(t testing.TB, server *sshtest.Server) *fixture {
	public, private, _ := ed25519.GenerateKey(nil)
	f := &fixture{t: t, server: server, key: private, opt: Options{Home: t.TempDir(), User: "ops"}}
	if server.HostKeys == nil {
		server.HostKeys = []ssh.Signer{sshtest.NewKey()}
		f.target.Fingerprint = ssh.FingerprintSHA256(server.HostKeys[0].PublicKey())
	}
	server.Authorized = must(ssh.NewPublicKey(public))
	server.Exec = func(command string, session ssh.Channel) uint32 {
		cmd := exec.Command("sh", "-c", command)
		cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = f.opt.Home, session, session, session.Stderr()
		_ = cmd.Run()
		return uint32(cmd.ProcessState.ExitCode())
	}
	check(server.Start())
	t.Cleanup(server.Close)
	f.target.Destination = server.Addr
	f.write("id_ed25519", string(pem.EncodeToMemory(must(ssh.MarshalPrivateKey(private, "")))))
	return f
}

func (f *fixture) write(name, text string) string {
	path := filepath.Join(f.opt.Home, ".ssh", name)
	check(os.MkdirAll(filepath.Dir(path), 0o700))
	check(os.WriteFile(path, []byte(text), 0o600))
	return path
}

// host returns the server in a new pool.
func (f *fixture) host() *Host {
	p := must(New(f.opt))
	f.t.Cleanup(p.Close)
	return must(p.Host(f.target))
}

func reasonOf(err error) Reason {
	if refused, ok := errors.AsType[*HostKeyError](err); ok {
		return refused.Reason
	}
	check(err)
	return ""
}

func TestHostKeys(t *testing.T) {
	first, ca, other := sshtest.NewKey(), sshtest.NewKey(), sshtest.NewKey()
	second := must(ssh.NewSignerFromKey(must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))))
	absent := must(ssh.NewSignerFromKey(must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader))))
	text := func(s ssh.Signer) string { return string(ssh.MarshalAuthorizedKey(s.PublicKey())) }
	sum := func(s ssh.Signer) string { return ssh.FingerprintSHA256(s.PublicKey()) }
	for name, c := range map[string]struct {
		known, fingerprint, ca string
		pin                    ssh.Signer
		alter                  func(*ssh.Certificate)
		want                   Reason
	}{
		"unknown":                    {want: Unknown},
		"known":                      {known: "<host> " + text(first)},
		"hashed, second key":         {known: "<hash> " + text(second)},
		"changed":                    {known: "<hash> " + text(other), want: Changed},
		"changed type":               {known: "<host> " + text(absent), want: Changed},
		"changed but in inventory":   {known: "<host> " + text(other), fingerprint: sum(first), want: Changed},
		"fingerprint of second key":  {fingerprint: sum(second)},
		"wrong fingerprint":          {known: "<host> " + text(first), fingerprint: sum(other), want: Changed},
		"revoked":                    {known: "@revoked * " + text(first), fingerprint: sum(first), want: Revoked},
		"authority":                  {known: "@cert-authority <host> " + text(ca)},
		"other authority":            {known: "@cert-authority <host> " + text(other), want: Unknown},
		"revoked authority":          {known: "@revoked * " + text(ca), ca: text(ca), want: Revoked},
		"revoked certified key":      {known: "@revoked * " + text(second), ca: text(ca), want: Revoked},
		"inventory CA":               {ca: text(ca)},
		"wrong inventory CA":         {ca: text(other), want: Changed},
		"expired certificate":        {ca: text(ca), alter: func(c *ssh.Certificate) { c.ValidBefore = 1 }, want: Changed},
		"another host's certificate": {ca: text(ca), alter: func(c *ssh.Certificate) { c.ValidPrincipals = []string{"b"} }, want: Changed},
		"cluster pin":                {pin: second},
		"cluster pin of second key":  {known: "<host> " + text(first), pin: second},
		"wrong cluster pin":          {known: "<host> " + text(first), pin: other, want: Changed},
	} {
		t.Run(name, func(t *testing.T) {
			cert := &ssh.Certificate{Key: second.PublicKey(), CertType: ssh.HostCert, ValidPrincipals: []string{"127.0.0.1"}, ValidBefore: ssh.CertTimeInfinity}
			if c.alter != nil {
				c.alter(cert)
			}
			check(cert.SignCert(rand.Reader, ca))
			f := newFixture(t, &sshtest.Server{HostKeys: []ssh.Signer{first, second, must(ssh.NewCertSigner(cert, second))}})
			name := knownhosts.Normalize(f.server.Addr)
			f.write("known_hosts", strings.NewReplacer("<host>", name, "<hash>", knownhosts.HashHostname(name)).Replace(c.known))
			f.opt.ConfigFiles = []string{f.write("config", "StrictHostKeyChecking no\n")}
			f.target.Fingerprint, f.target.HostCA = c.fingerprint, c.ca
			if c.want != Unknown {
				f.opt.Confirm = func(q string) bool { t.Error("asked:", q); return true }
			}
			var pins []Pin
			if c.pin != nil {
				pins = []Pin{{Host: name, Key: c.pin.PublicKey()}}
			}
			h := f.host()
			check(h.pool.Require(t.Context(), pins))
			if got := reasonOf(h.Connect(t.Context())); got != c.want {
				t.Fatalf("got %q, want %q", got, c.want)
			}
			if n := f.server.AuthAttempts.Load(); (n == 0) != (c.want != "") {
				t.Errorf("%d authentication attempts", n)
			}
			if c.pin != nil && c.known != "" {
				h = f.host()
				check(h.Connect(t.Context()))
				if got := reasonOf(h.pool.Require(t.Context(), pins)); got != c.want {
					t.Errorf("pinned after connecting: got %q, want %q", got, c.want)
				}
			}
		})
	}
}

func TestConfirmedKeyIsRemembered(t *testing.T) {
	f := newFixture(t, &sshtest.Server{})
	f.target.Fingerprint = ""
	f.write("known_hosts", "# no final newline")
	for i, step := range []struct {
		answer, readOnly bool
		want             Reason
	}{{true, true, ""}, {false, false, Unknown}, {true, false, ""}, {false, false, ""}} {
		f.opt.Confirm, f.opt.ReadOnly = func(string) bool { return step.answer }, step.readOnly
		if got := reasonOf(f.host().Connect(t.Context())); got != step.want {
			t.Fatalf("step %d: got %q, want %q", i, got, step.want)
		}
	}
}

func TestInterruptedPromptAsksNoMore(t *testing.T) {
	f := newFixture(t, &sshtest.Server{})
	f.target.Fingerprint = ""
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	prompts := 0
	f.opt.Confirm = func(string) bool { prompts++; interrupt(); return false }
	h := f.host()
	first := h.Connect(ctx)
	waiting := h.confirm(ctx, &HostKeyError{Key: sshtest.NewKey().PublicKey()})
	if !errors.Is(first, context.Canceled) || !errors.Is(waiting, context.Canceled) || prompts != 1 {
		t.Errorf("%d prompts, then %v and %v", prompts, first, waiting)
	}
}

func TestUnsupportedSystemConfigOnlyWarns(t *testing.T) {
	f := newFixture(t, &sshtest.Server{})
	var warning error
	f.opt.Warn = func(err error) { warning = err }
	f.opt.SystemConfig = f.write("system", "User admin\n")
	if h := f.host(); h.user != "admin" || warning != nil {
		t.Errorf("user %s, warning %v", h.user, warning)
	}
	f.write("system", "Match final all\n ForwardX11Trusted yes\n")
	if check(f.host().Connect(t.Context())); warning == nil {
		t.Error("no warning")
	}
	f.opt.ConfigFiles = []string{f.opt.SystemConfig}
	if _, err := New(f.opt); err == nil {
		t.Error("the user's own file was skipped")
	}
}

func TestCommandsShareAConnectionAndKeepTheirArguments(t *testing.T) {
	f := newFixture(t, &sshtest.Server{})
	_, port, _ := net.SplitHostPort(f.server.Addr)
	f.opt.ConfigFiles = []string{f.write("config", "Host localhost\n HostName 127.0.0.1\n Port "+port+"\n")}
	f.target.Destination = "localhost"
	h := f.host()
	var wg sync.WaitGroup
	for _, arg := range []string{"", "a b", "it's", "$(echo x)", "`echo x`", `\"`, "a\nb", ".*", "'; echo x; '", "~"} {
		wg.Go(func() {
			if got, err := h.Run(t.Context(), "", "printf", "%s", arg); err != nil || got != arg {
				t.Errorf("%q arrived as %q: %v", arg, got, err)
			}
		})
	}
	wg.Wait()
	_, err := h.Run(t.Context(), "input", "sh", "-c", "cat >&2; exit 3")
	if exit, ok := errors.AsType[*ExitError](err); !ok || *exit != (ExitError{3, "input"}) {
		t.Errorf("got %#v", err)
	}
	if n := f.server.Connections.Load(); n != 1 {
		t.Errorf("%d connections", n)
	}
}

func TestEncryptedKeyAndAgent(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	f := newFixture(t, &sshtest.Server{})
	f.write("id_ed25519", string(pem.EncodeToMemory(must(ssh.MarshalPrivateKeyWithPassphrase(f.key, "", []byte("phrase"))))))
	if err := f.host().Connect(t.Context()); err == nil || !strings.Contains(err.Error(), "encrypted") {
		t.Errorf("without a terminal: %v", err)
	}
	prompts := 0
	f.opt.Password = func(string) (string, error) { prompts++; return "phrase", nil }
	check(f.host().Connect(t.Context()))

	keys := agent.NewKeyring()
	check(keys.Add(agent.AddedKey{PrivateKey: f.key}))
	f.opt.AgentSocket = filepath.Join(f.opt.Home, "agent")
	listener := must(net.Listen("unix", f.opt.AgentSocket))
	defer listener.Close()
	go func() { _ = agent.ServeAgent(keys, must(listener.Accept())) }()
	check(f.host().Connect(t.Context()))
	if prompts != 1 {
		t.Errorf("%d prompts, want none with the agent and one without", prompts)
	}
}

func TestTimeoutsOpenTheBreaker(t *testing.T) {
	silent := must(net.Listen("tcp", "127.0.0.1:0"))
	defer silent.Close()
	f := fixture{t: t, opt: Options{Home: t.TempDir(), Timeout: 20 * time.Millisecond}, target: Target{Destination: silent.Addr().String()}}
	h := f.host()
	for i := range breakerThreshold + 1 {
		err := h.Connect(t.Context())
		timedOut := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded)
		if !timedOut || errors.Is(err, circuitbreaker.ErrOpen) != (i == breakerThreshold) {
			t.Fatalf("attempt %d: %v", i, err)
		}
	}
}

func TestUnansweredKeepAliveReconnects(t *testing.T) {
	t.Parallel()
	f := newFixture(t, &sshtest.Server{Mute: true})
	f.opt.KeepAlive, f.opt.Timeout = time.Millisecond, 2*time.Second
	h := f.host()
	if err := must(h.connect(t.Context())).Wait(); err == io.EOF {
		t.Error("the server closed the connection first")
	}
	must(h.Run(t.Context(), "", "true"))
	if n := f.server.Connections.Load(); n != 2 {
		t.Errorf("%d connections", n)
	}
}

// BenchmarkPooling compares 100 commands on one connection with a connection each.
// BENCH_SSH_CONFIG names an ssh_config whose host "bench" replaces the in-process server.
func BenchmarkPooling(b *testing.B) {
	f := newFixture(b, &sshtest.Server{})
	if path := os.Getenv("BENCH_SSH_CONFIG"); path != "" {
		f.opt.ConfigFiles, f.target = []string{path}, Target{Destination: "bench"}
	}
	measure := func(connections int) float64 {
		start := time.Now()
		for range connections {
			h := f.host()
			for range 100 / connections {
				must(h.Run(b.Context(), "", "true"))
			}
			h.pool.Close()
		}
		return time.Since(start).Seconds()
	}
	var pooled, separate float64
	for b.Loop() {
		pooled += measure(1)
		separate += measure(100)
	}
	b.ReportMetric(pooled/float64(b.N), "s/pooled")
	b.ReportMetric(separate/pooled, "x-faster")
}
