//go:build interop

//interop:apt python3-aiosmtpd nodejs

package e2e

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/cluster"
)

// loginServer runs a program on a free loopback port, which replaces PORT in its arguments.
func loginServer(t *testing.T, ctx context.Context, argv ...string) (addr string, stdout *bufio.Scanner, stop func()) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	loginOK(t, err)
	addr = l.Addr().String()
	loginOK(t, l.Close())
	for i := range argv {
		argv[i] = strings.ReplaceAll(argv[i], "PORT", strings.TrimPrefix(addr, "127.0.0.1:"))
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stderr = t.Output()
	pipe, err := cmd.StdoutPipe()
	loginOK(t, err)
	loginOK(t, cmd.Start())
	stop = func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
	t.Cleanup(stop)
	until(t, ctx, argv[0]+" listens", func(context.Context) error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return addr, bufio.NewScanner(pipe), stop
}

func scanFor(t *testing.T, lines *bufio.Scanner, pattern string) []string {
	t.Helper()
	for re := regexp.MustCompile(pattern); lines.Scan(); {
		if m := re.FindStringSubmatch(lines.Text()); m != nil {
			return m
		}
	}
	t.Fatalf("no line matches %s", pattern)
	return nil
}

func TestInteropEmailCode(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	addr, inbox, stop := loginServer(t, ctx, "/usr/bin/python3", "-u", "-m", "aiosmtpd", "-n", "-l", "127.0.0.1:PORT")
	nextCode := func() string {
		scanFor(t, inbox, `^To: .*alice@example\.com`)
		return scanFor(t, inbox, `code is (\d+)`)[1]
	}
	c := start(t, ctx, cluster.Options{Nodes: 1})
	admin, alice := newPerson(t, ctx, c, "HOLDFAST_TOKEN="+c.AdminToken), newPerson(t, ctx, c)
	admin.run("", "settings", "set", "mail.server", `{url: "smtp://`+addr+`", from: holdfast@example.com, plaintext: true}`)
	admin.run(loginPassword, "user", "create", "alice", "--role", "admin", "--password-stdin")
	login := []string{"login", "alice", "--password-stdin"}
	alice.run(loginPassword, login...)
	alice.run("", "mfa", "enroll", "email", "alice@example.com")
	recovery := strings.Fields(alice.run(nextCode(), "mfa", "confirm", "email"))

	cmd := alice.command(login...)
	stdin, err := cmd.StdinPipe()
	loginOK(t, err)
	loginOK(t, cmd.Start())
	fmt.Fprintln(stdin, loginPassword)
	fmt.Fprintln(stdin, nextCode())
	loginOK(t, cmd.Wait())
	if _, err := alice.try("", "user", "unlock", "alice"); !strings.Contains(fmt.Sprint(err), "mfa verify") {
		t.Errorf("an admin change after only an e-mail code: %v", err)
	}
	alice.run(recovery[0], "mfa", "verify")
	alice.run("", "user", "unlock", "alice")

	stop()
	if _, err := alice.try(loginPassword, login...); !strings.Contains(fmt.Sprint(err), "e-mail delivery failed") {
		t.Errorf("without a mail server: %v", err)
	}
	alice.run(loginPassword+"\n"+recovery[1], append(login, "--mfa", "recovery")...)
}

// submitForms plays a browser that fills in oidc-provider's pages until none has a form.
func submitForms(t *testing.T, link, account, userCode string) {
	jar, _ := cookiejar.New(nil)
	browser := &http.Client{Jar: jar, Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	form, hidden := regexp.MustCompile(`<form[^>]* action="([^"]+)"`), regexp.MustCompile(`type="hidden" name="(\w+)" value="([^"]*)"`)
	resp, err := browser.Get(link)
	for range 10 {
		loginOK(t, err)
		page, _ := io.ReadAll(resp.Body)
		if _ = resp.Body.Close(); resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s", resp.Status, page)
		}
		action := form.FindSubmatch(page)
		if action == nil {
			return
		}
		values := url.Values{"login": {account}, "password": {"any"}, "user_code": {userCode}}
		for _, field := range hidden.FindAllStringSubmatch(string(page), -1) {
			values.Set(field[1], field[2])
		}
		resp, err = browser.PostForm(string(action[1]), values)
	}
	t.Fatal("too many forms")
}

func TestInteropOIDCSignIn(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "npm", "install", "--prefix", dir, "--ignore-scripts", "--no-audit", "--prefer-offline", "oidc-provider@8.8.1").CombinedOutput(); err != nil {
		t.Fatalf("npm: %v\n%s", err, out)
	}
	script, err := os.ReadFile("testdata/oidc-provider.ts")
	loginOK(t, err)
	loginOK(t, os.WriteFile(filepath.Join(dir, "main.mjs"), script, 0o600))
	ctx := bounded(t)
	addr, _, _ := loginServer(t, ctx, "node", filepath.Join(dir, "main.mjs"), "PORT")
	c := start(t, ctx, cluster.Options{Nodes: 1})
	admin := newPerson(t, ctx, c, "HOLDFAST_TOKEN="+c.AdminToken)
	admin.run("client-secret", "secret", "set", "system.oidc")

	for _, tc := range []struct{ name, client, browser, account string }{
		{"browser", "holdfast", "/bin/true", "alice"},
		{"headless", "holdfast", "", "alice"},
		{"device secret only in the form", "form", "", "alice"},
		{"device secret only by HTTP Basic", "basic", "", "alice"},
		{"no rule", "holdfast", "/bin/true", "bob"},
	} {
		admin.run("", "settings", "set", "login.providers", `{corp: {type: oidc, issuer: "http://`+addr+`", client_id: `+tc.client+
			`, client_secret: system.oidc, scopes: [groups], rules: [{group: team-alice, role: operator}]}}`)
		t.Run(tc.name, func(t *testing.T) {
			p := newPerson(t, ctx, c, "BROWSER="+tc.browser)
			cmd := p.command("login", "--provider", "corp")
			stderr, err := cmd.StderrPipe()
			loginOK(t, err)
			loginOK(t, cmd.Start())
			prompt := scanFor(t, bufio.NewScanner(stderr), `(http://\S+)(?: and enter the code (\S+))?`)
			submitForms(t, prompt[1], tc.account, prompt[2])
			message, _ := io.ReadAll(stderr)
			if err := cmd.Wait(); tc.account == "bob" {
				if err == nil || !strings.Contains(string(message), "no rule") {
					t.Fatalf("%v: %s", err, message)
				}
			} else if err != nil {
				t.Fatalf("%v: %s", err, message)
			} else if who := p.run("", "whoami"); !regexp.MustCompile(`user:alice\.\w+@corp +operator +corp:team-alice`).MatchString(who) {
				t.Error(who)
			}
		})
	}
}
