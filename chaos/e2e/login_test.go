//go:build interop

//interop:apt oathtool

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// person runs the CLI with their own home directory.
type person struct {
	t    *testing.T
	ctx  context.Context
	home string
	env  []string
}

func newPerson(t *testing.T, ctx context.Context, c *cluster.Cluster, env ...string) *person {
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Addr)
	}
	home := t.TempDir()
	return &person{t, ctx, home, append(env, "HOME="+home, "HOLDFAST_CA_PIN="+c.CAPin, "HOLDFAST_ADDR="+strings.Join(addrs, ","))}
}

func (p *person) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(p.ctx, program, args...)
	cmd.Env, cmd.Dir = p.env, p.home
	return cmd
}

func (p *person) try(stdin string, args ...string) (string, error) {
	cmd, stderr := p.command(args...), new(bytes.Buffer)
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("holdfast %q: %w: %s", args, err, stderr)
	}
	return string(out), err
}

func (p *person) run(stdin string, args ...string) string {
	p.t.Helper()
	out, err := p.try(stdin, args...)
	loginOK(p.t, err)
	return out
}

// makeRefreshDue marks the stored session as due, and returns its tokens.
func (p *person) makeRefreshDue() (tokens client.SessionTokens) {
	files, _ := filepath.Glob(filepath.Join(p.home, ".config/holdfast/sessions/*.json"))
	if len(files) != 1 {
		p.t.Fatalf("session files: %q", files)
	}
	b, err := os.ReadFile(files[0])
	loginOK(p.t, err)
	loginOK(p.t, json.Unmarshal(b, &tokens))
	tokens.RefreshAt = time.Time{}
	b, _ = json.Marshal(tokens)
	loginOK(p.t, os.WriteFile(files[0], b, 0o600))
	return tokens
}

func TestInteropSessionSurvivesFailover(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	c := start(t, ctx, cluster.Options{Env: []string{calm}})
	admin, alice := newPerson(t, ctx, c, "HOLDFAST_TOKEN="+c.AdminToken), newPerson(t, ctx, c)
	admin.run(loginPassword, "user", "create", "alice", "--role", "submitter", "--password-stdin")

	alice.run(loginPassword, "login", "alice", "--password-stdin")
	var enrollment client.MFAEnrollment
	loginOK(t, json.Unmarshal([]byte(alice.run("", "mfa", "enroll", "totp", "--json")), &enrollment))
	code := func(when string) string {
		out, err := exec.Command("oathtool", "--totp", "--base32", "--now", when, enrollment.Secret).Output()
		loginOK(t, err)
		return string(out)
	}
	recovery := strings.Fields(alice.run(code("now"), "mfa", "confirm", "totp"))
	alice.run("", "logout")

	lead, others := leader(t, ctx, c)
	alice.run(loginPassword+"\n"+code("30 seconds"), "login", "alice", "--password-stdin", "--addr", others[0].Addr)
	if out := alice.run("", "run", "--addr", others[1].Addr, "--", "/bin/echo", "hello"); out != "hello\n" {
		t.Fatalf("output %q", out)
	}

	// Twenty commands need a refresh while the leader dies.
	old := alice.makeRefreshDue()
	var commands errgroup.Group
	for range 20 {
		commands.Go(func() error { _, err := alice.try("", "whoami"); return err })
	}
	kill(t, lead)
	loginOK(t, commands.Wait())
	current := alice.makeRefreshDue()
	if current.RefreshToken == old.RefreshToken {
		t.Fatal("the refresh token was not rotated")
	}
	restart(t, ctx, c, lead)
	await := func(n *cluster.Node, token, what string, is func(error) bool) {
		cl := loginDial(t, c, n, token)
		until(t, ctx, what, func(context.Context) error {
			if _, err := cl.WhoAmI(ctx); !is(err) {
				return fmt.Errorf("whoami at %s: %v", n.Addr, err)
			}
			return nil
		})
	}
	for _, n := range c.Nodes {
		await(n, current.AccessToken, "signed in", func(err error) bool { return err == nil })
	}

	alice.run("", "whoami")                                     // a repeat stays valid until its successor is used
	admin.run("", "settings", "set", "rate_limit.general", "0") // for the polling below
	replayer := loginDial(t, c, others[0], "")
	until(t, ctx, "the replay is detected after the grace period", func(ctx context.Context) error {
		if _, err := replayer.Refresh(ctx, old.RefreshToken); !client.IsUnauthenticated(err) {
			return fmt.Errorf("refresh: %v", err)
		}
		return nil
	})
	revoked := time.Now()
	for _, n := range c.Nodes {
		await(n, current.AccessToken, "signed out", client.IsUnauthenticated)
	}
	t.Logf("signed out everywhere after %v", time.Since(revoked))
	if _, err := alice.try("", "whoami"); !strings.Contains(fmt.Sprint(err), "holdfast login") {
		t.Errorf("after the replay: %v", err)
	}
	until(t, ctx, "the events tell the story", func(context.Context) error {
		out, err := admin.try("", "events")
		for _, want := range []string{"create-user", "confirm-mfa", "login.succeeded", "password+totp", "session.revoked", "session.refreshed", "session.reused"} {
			if err == nil && !strings.Contains(out, want) {
				err = fmt.Errorf("no %s in:\n%s", want, out)
			}
		}
		return err
	})

	alice.run(loginPassword+"\n"+recovery[0], "login", "alice", "--password-stdin", "--addr", lead.Addr)
	alice.run("", "whoami", "--addr", lead.Addr)
	kill(t, others...)
	await(lead, alice.makeRefreshDue().AccessToken, "a node that is cut off refuses the session", func(err error) bool { return client.HasCode(err, client.CodeUnavailable) })
}
