//go:build interop

package grade_test

//interop:apt curl

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node"
	"holdfast/node/internal/monitors/grade"
	"holdfast/node/nodetest"
)

// expect grades the cluster. The check "ssh" always fails: only the holdfast command has the client.
func (c *cluster) expect(t *testing.T, letter, failures string) *client.SecurityGrade {
	t.Helper()
	g := must(c.Admin.RunSecurityGrade(t.Context()))
	var failed, details []string
	for _, check := range g.Checks {
		if check.Status == client.CheckFailed {
			failed, details = append(failed, check.ID), append(details, fmt.Sprint(check))
		}
	}
	t.Logf("%s, %v%% in %v", g.Grade, g.Percent, g.Duration)
	if g.Grade != letter || strings.Join(failed, " ") != failures || g.Warning != "" {
		t.Errorf("want %s, failing %s; warning %q\n%s", letter, failures, g.Warning, strings.Join(details, "\n"))
	}
	return g
}

func (c *cluster) requireClean(t *testing.T, tokens int) {
	t.Helper()
	s := c.host.State
	if len(s.Tokens()) != tokens || len(s.Nodes()) != len(c.all) || fsm.Users.Len(s)+fsm.Sessions.Len(s)+fsm.Lockouts.Len(s)+fsm.Secrets.Len(s)+len(fsm.Namespaces.List(s, "holdfast")) > 0 {
		t.Errorf("left behind: %+v %+v", s.Tokens(), fsm.Namespaces.List(s, ""))
	}
}

func TestInteropGrade(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, 3), t.Context()
	c.all = append(c.all, nodetest.StartWorker(t, c.all[0]))
	tokens, began := len(c.host.State.Tokens()), time.Now()
	if _, err := c.Admin.CreateNamespace(ctx, client.NamespaceRequest{Name: "holdfast-grade"}); !client.IsInvalid(err) {
		t.Errorf("creating the reserved namespace: %v", err)
	}

	await := func(what string, done func() bool) {
		nodetest.Eventually(t, func() error { return map[bool]error{false: fmt.Errorf("waiting for %s", what)}[done()] })
	}
	// A new node reports its certificate a few seconds after it starts.
	await("every node's certificate", func() bool { return fsm.KeyStatuses.Len(c.host.State) == len(c.all) })

	interrupted, interrupt := context.WithCancel(ctx)
	defer interrupt()
	go c.Admin.RunSecurityGrade(interrupted)
	await("a temporary user", func() bool { return fsm.Users.Len(c.host.State) > 0 })
	if _, err := c.all[0].Admin.RunSecurityGrade(ctx); !client.IsConflict(err) {
		t.Errorf("a second run: %v", err)
	}
	guess := must(http.NewRequest("GET", "https://"+c.Addr()+"/v1/nodes", nil))
	guess.Header.Set("Holdfast-Probe", fsm.LatestGrade(c.host.State).Run+" 1")
	must(c.HTTP.Do(guess)).Body.Close()
	interrupt()
	await("the lease", func() bool { return fsm.Grades.Len(c.host.State) == 0 })

	c.expect(t, "A", "admin-mfa first-token sealed alerts ssh backup content-backup")
	c.requireClean(t, tokens)
	for _, a := range must(c.Admin.Alerts(ctx)).Alerts {
		if a.Rule != "unreachable" { // a busy machine can cause that one
			t.Errorf("the grade raised %+v", a)
		}
	}
	var real []client.Event
	for _, e := range must(c.Admin.Events(ctx, client.EventQuery{Since: began, Severity: client.SeverityWarning, Limit: 1000})).Events {
		if !e.Probe && !strings.HasPrefix(e.Type, "network.") {
			real = append(real, e)
		}
	}
	if len(real) != 1 || !strings.HasPrefix(real[0].Source, "127.0.0.1:") {
		t.Errorf("events that count toward alerts, want only the wrong probe header's: %+v", real)
	}
	if got := c.Open(t, "POST", "/v1/auth/login", "", "{").Header.Get("RateLimit"); !strings.Contains(got, "r=99;") {
		t.Errorf("the grade used the sign-in allowance of the server's address: %s", got)
	}

	c.harden(t)
	must(c.Admin.SetSetting(ctx, "rate_limit.auth", 5)) // a stricter limit makes checks wait, not fail
	c.expect(t, "A", "ssh content-backup")              // docs/operate/security-grade.md goes all the way
	must(c.Admin.ChangeSettings(ctx, client.SettingsChange{Unset: []string{"rate_limit.auth"}}))

	c.Stop(t)
	c.Node = c.all[0]
	if history := must(c.Admin.SecurityGrades(ctx)).Grades; len(history) != 2 || history[0].ID != 2 || history[0].Checks != nil {
		t.Errorf("history: %+v", history)
	}
	if first := must(c.Admin.SecurityGrade(ctx, 1)); len(first.Checks) != len(grade.IDs()) {
		t.Errorf("stored grade: %+v", first)
	}
	g := must(c.Admin.RunSecurityGrade(ctx))
	t.Logf("with a server down: %s, %v%% in %v", g.Grade, g.Percent, g.Duration)
	for _, check := range g.Checks {
		if (check.ID == "audit" || check.ID == "revocation") && (check.Status != client.CheckFailed || !strings.Contains(check.Evidence, "n2")) {
			t.Errorf("with n2 down: %+v", check)
		}
	}
}

func (c *cluster) harden(t *testing.T) {
	ctx := t.Context()
	token := must(c.Admin.CreateToken(ctx, client.TokenRequest{Role: "admin", TTL: client.Duration(time.Hour)})).Secret
	key := filepath.Join(t.TempDir(), "key")
	ok(os.WriteFile(key, []byte("a long enough sealing key"), 0o600))
	for _, n := range c.all {
		n.Admin = n.Client(t, token)
		ok(node.EnableSeal(ctx, n.Config, node.SealOptions{KeyFile: key, SaveRecoveryKey: func(string) error { return nil }}))
	}
	ok(c.Admin.RevokeToken(ctx, strings.Split(c.AdminToken, "_")[1]))
	sink := must(net.ListenPacket("udp", "127.0.0.1:0"))
	t.Cleanup(func() { sink.Close() })
	must(c.Admin.SetSetting(ctx, "alerts.sinks", []client.AlertSink{{Name: "oncall", Type: "syslog", URL: "udp://" + sink.LocalAddr().String()}}))
	must(c.Admin.TestAlert(ctx, ""))
	must(c.Admin.SnapshotSave(ctx, io.Discard))
	must(c.Admin.SetSetting(ctx, "mfa.required_roles", []string{"*"}))
	must(c.Admin.CreateUser(ctx, client.UserRequest{Name: "alice", Role: "admin", Password: password}))
	alice := c.Client(t, must(c.Client(t, "").Login(ctx, "alice", password)).AccessToken)
	secret := must(alice.EnrollMFA(ctx, client.MFAEnrollRequest{Method: "totp"})).Secret
	must(alice.ConfirmMFA(ctx, "totp", must(totp.GenerateCode(secret, time.Now()))))
	nodetest.Eventually(t, func() error {
		for _, n := range must(c.Admin.SealStatus(ctx)).Nodes {
			if n.State != client.SealSealed {
				return fmt.Errorf("%+v", n)
			}
		}
		return nil
	})
}
