//go:build interop

//interop:apt chromium nginx openssl

package e2e

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// startNginx runs docs/deploy/nginx.conf in front of three nodes, with only the changes
// that its first lines ask for. It returns nginx's address and certificate.
func startNginx(t *testing.T, ctx context.Context, c *cluster.Cluster) (addr, certificate string) {
	dir := scratch(t)
	addr, err := cluster.FreeAddr()
	loginOK(t, err)
	shipped, err := os.ReadFile("../../docs/deploy/nginx.conf")
	loginOK(t, err)
	site := string(shipped)
	for old, replacement := range map[string]string{
		"10.0.0.1:7700": c.Nodes[0].Addr, "10.0.0.2:7700": c.Nodes[1].Addr, "10.0.0.3:7700": c.Nodes[2].Addr,
		"listen 443": "listen " + addr, "/etc/nginx/holdfast": dir, "holdfast.example.com *.preview.example.net": "localhost *.preview.test",
	} {
		if !strings.Contains(site, old) {
			t.Fatalf("nginx.conf has no %q", old)
		}
		site = strings.ReplaceAll(site, old, replacement)
	}
	config := "daemon off; pid nginx.pid; events {} http { access_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		config += kind + "_temp_path temp;\n"
	}
	loginOK(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config+site+"}"), 0o600))
	command(t, "sh", "-ec", `cd "$0"; cp "$1/ca.crt" .
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=localhost \
			-addext subjectAltName=DNS:localhost,IP:127.0.0.1 -keyout public.key -out public.crt`, dir, c.Nodes[0].Dir)

	nginx := exec.CommandContext(ctx, "/usr/sbin/nginx", "-p", dir, "-c", "nginx.conf", "-e", "stderr")
	nginx.Stderr, nginx.WaitDelay = t.Output(), 10*time.Second
	nginx.Cancel = func() error { return nginx.Process.Signal(syscall.SIGTERM) } // which also stops its worker
	loginOK(t, nginx.Start())
	t.Cleanup(func() { _ = nginx.Wait() }) // the test's context has ended by now
	until(t, ctx, "nginx listens", func(context.Context) error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	newPerson(t, ctx, c, "HOLDFAST_TOKEN="+c.AdminToken).run("", "settings", "set", "http.trusted_proxies", `["127.0.0.1"]`)
	return addr, filepath.Join(dir, "public.crt")
}

// converse starts a command whose input stays open. Each reply must come before the next
// line is sent, so a proxy that holds back either direction stalls it.
func converse(p *person, args ...string) (say func(line, reply string), finish func()) {
	cmd := p.command(args...)
	cmd.Stderr = p.t.Output()
	stdin, err := cmd.StdinPipe()
	loginOK(p.t, err)
	stdout, err := cmd.StdoutPipe()
	loginOK(p.t, err)
	loginOK(p.t, cmd.Start())
	replies := bufio.NewReader(stdout)
	say = func(line, reply string) {
		p.t.Helper()
		fmt.Fprint(stdin, line)
		if got, err := replies.ReadString('\n'); !strings.Contains(got, reply) {
			p.t.Fatalf("after %q: got %q, want %q: %v", line, got, reply, err)
		}
	}
	return say, func() {
		p.t.Helper()
		loginOK(p.t, stdin.Close())
		_, _ = io.Copy(io.Discard, replies) // Wait reports a failure
		loginOK(p.t, cmd.Wait())
	}
}

func TestInteropNginx(t *testing.T) {
	ctx := bounded(t)
	c := start(t, ctx, cluster.Options{Env: []string{calm}})
	addr, certificate := startNginx(t, ctx, c)
	step := func(name string, f func(*testing.T, *person)) {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			home := t.TempDir()
			f(t, &person{t, ctx, home, []string{
				"HOME=" + home, "HOLDFAST_TOKEN=" + c.AdminToken, "HOLDFAST_ADDR=" + addr, "HOLDFAST_SYSTEM_ROOTS=1", "SSL_CERT_FILE=" + certificate,
			}})
		})
	}
	admin := newPerson(t, ctx, c, "HOLDFAST_TOKEN="+c.AdminToken)
	admin.run("", "settings", "set", "previews.domain", "preview.test")
	admin.run("", "workspace", "create", "dev")
	large := make([]byte, 48<<20) // more than nginx and the kernel buffer
	rand.Read(large)
	sum := fmt.Sprintf("%x", sha256.Sum256(large))
	wantSum := func(t *testing.T, out string) {
		t.Helper()
		if !strings.HasPrefix(out, sum) {
			t.Errorf("got %.100q, want %s", out, sum)
		}
	}

	step("a followed log", func(t *testing.T, p *person) {
		id := submit(t, ctx, dial(t, c), shell("follow", "echo first; until [ -e /tmp/go ]; do sleep 0.05; done; echo second")).ID
		say, finish := converse(p, "logs", "--follow", id)
		say("", "first")
		if _, err := p.try("", "exec", id, "--", "touch", "/tmp/go"); err != nil {
			t.Log(err) // the task may have ended first
		}
		say("", "second")
		finish()
	})
	step("large files", func(t *testing.T, p *person) {
		loginOK(t, os.WriteFile(filepath.Join(p.home, "large"), large, 0o600))
		wantSum(t, p.run("", "run", "--input", "large", "--output", "copy", "--", "sh", "-c", "cp large copy; sha256sum copy"))
		p.run("", "workspace", "cp", "copy", "dev:")
		wantSum(t, p.run("", "workspace", "exec", "dev", "--", "sh", "-c", "sha256sum copy; rm copy"))
	})
	step("exec with typed input", func(_ *testing.T, p *person) {
		say, finish := converse(p, "workspace", "exec", "dev", "--stdin", "--", "cat")
		say("one\n", "one")
		say("two\n", "two")
		finish()
	})
	step("exec with more input than it reads at once", func(t *testing.T, p *person) {
		wantSum(t, p.run(string(large), "workspace", "exec", "dev", "--stdin", "--", "sh", "-c", "sleep 1; sha256sum"))
		if out := p.run(string(large), "workspace", "exec", "dev", "--stdin", "--", "cat"); out != string(large) {
			t.Errorf("cat returned %d of %d bytes, or other ones", len(out), len(large))
		}
	})
	step("exec that ends before its input", func(t *testing.T, p *person) {
		input := "one\n" + string(large)
		for range 100 { // the result races with the rest of the input
			if out := p.run(input, "workspace", "exec", "dev", "--stdin", "--", "head", "-n1"); out != "one\n" {
				t.Fatalf("got %.100q", out)
			}
		}
		if _, err := p.try(string(large), "workspace", "exec", "absent", "--stdin", "--", "cat"); err == nil || strings.Contains(err.Error(), "may have run") {
			t.Errorf("want the node's refusal, got %v", err)
		}
	})
	step("a submission stream", func(_ *testing.T, p *person) {
		spec := `{"command": ["true"]}` + "\n"
		say, finish := converse(p, "submit", "-", "--json")
		say(spec+spec, `"id"`)
		say("", `"id"`)
		say(spec, `"id"`)
		finish()
	})
	step("previews and forwarded ports", func(t *testing.T, p *person) {
		server, err := filepath.Abs("testdata/devserver.pl")
		loginOK(t, err)
		p.run("", "workspace", "cp", server, "dev:")
		p.run("", "workspace", "exec", "dev", "--detach", "--", "perl", "devserver.pl")
		p.run("", "workspace", "exec", "dev", "--", "bash", "-c", "printf proxied >title; until : </dev/tcp/127.0.0.1/3000; do sleep 0.05; done")
		var preview client.Preview
		loginOK(t, json.Unmarshal([]byte(p.run("", "workspace", "preview", "dev", "3000", "--json")), &preview))
		if page := browse(t, p.ctx, &cluster.Node{Addr: addr}, preview.Link); !strings.Contains(page, `<h1>proxied</h1><p id="socket">live</p>`) {
			t.Errorf("the preview or its WebSocket failed:\n%s", page)
		}

		forward := p.command("workspace", "forward", "dev", "0:3000", "--json")
		stdout, err := forward.StdoutPipe()
		loginOK(t, err)
		loginOK(t, forward.Start())
		var forwarded struct{ Local string }
		loginOK(t, json.NewDecoder(stdout).Decode(&forwarded))
		conn, err := net.Dial("tcp", forwarded.Local)
		loginOK(t, err)
		defer conn.Close()
		fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
		if page, err := io.ReadAll(conn); !strings.Contains(string(page), "<h1>proxied</h1>") {
			t.Errorf("the forwarded port returned %q: %v", page, err)
		}
		loginOK(t, forward.Process.Signal(os.Interrupt))
		loginOK(t, forward.Wait())
	})
	step("a preview that misbehaves fails alone", func(t *testing.T, p *person) {
		p.run("", "workspace", "exec", "dev", "--detach", "--", "perl", "-MIO::Socket::INET", "-e", `
			$s = IO::Socket::INET->new(LocalAddr => "127.0.0.1:3001", Listen => 16) or die;
			while ($c = $s->accept) {
				($size) = <$c> =~ m{/(\d+)} or next; while (<$c>) { last if /^\r$/ }
				print $c "HTTP/1.1 200 OK\r\nSet-Cookie: a=", "x" x $size, "\r\n", $size ? "\r\n" : "Transfer-Encoding: chunked\r\n\r\nbroken\r\n";
				close $c;
			}`)
		p.run("", "workspace", "exec", "dev", "--", "bash", "-c", "until : </dev/tcp/127.0.0.1/3001; do sleep 0.05; done")
		var preview client.Preview
		loginOK(t, json.Unmarshal([]byte(p.run("", "workspace", "preview", "dev", "3001", "--json")), &preview))
		pem, err := os.ReadFile(certificate)
		loginOK(t, err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
		status := func(host, path string) int {
			req, err := http.NewRequestWithContext(p.ctx, "GET", "https://"+addr+path, nil)
			loginOK(t, err)
			req.Host = host
			req.Header.Set(client.PreviewTokenHeader, preview.Token)
			resp, err := transport.RoundTrip(req)
			if err != nil {
				return 0
			}
			defer resp.Body.Close()
			return resp.StatusCode
		}
		host := strings.Trim(strings.TrimPrefix(preview.URL, "https://"), "/")
		if fits, large := status(host, "/15100"), status(host, "/17000"); fits != http.StatusOK || large != http.StatusBadGateway {
			t.Errorf("the largest cookie gave %d, and a larger one %d", fits, large)
		}
		for range 30 {
			status(host, "/0") // its body breaks, perhaps before the node has sent the headers
			if got := status("localhost", "/healthz"); got != http.StatusOK {
				t.Fatalf("the API then returned %d", got)
			}
		}
	})
	step("a lost node", func(t *testing.T, p *person) {
		_, followers := leader(t, ctx, c)
		kill(t, followers[0])
		for range c.Nodes {
			p.run("", "list")
		}
	})
}
