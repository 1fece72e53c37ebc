package grade

import (
	"crypto/rand"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/alerts"
)

// isAdmin includes the admins of a namespace, and bindings through groups.
func (p *probe) isAdmin(u client.User) bool {
	c := &pipeline.Caller{Principal: "user:" + u.Name, Groups: u.Groups}
	c.SetRole(u.Role)
	try(p.host.Pipeline.Resolve(c))
	return slices.ContainsFunc(c.Roles, func(h pipeline.HeldRole) bool { return h.Role == "admin" })
}

func checkAdminMFA(p *probe) string {
	var with, without []string
	for _, u := range must(p.asAdmin().Users(p.ctx)).Users {
		switch {
		case u.Disabled || u.Role == "" || !p.isAdmin(u):
		case len(u.MFA) == 0:
			without = append(without, u.Name)
		default:
			with = append(with, u.Name)
		}
	}
	requireOr("holdfast mfa enroll totp  # as each of them", len(without) == 0, "admins without a second factor: %s", some(without, ", "))
	if len(with) == 0 {
		required := setting[[]string](p, "mfa.required_roles")
		require(slices.Contains(required, "admin") || slices.Contains(required, "*"), "no admin has a second factor, and mfa.required_roles does not demand one")
		notApplicable("there is no admin user, and mfa.required_roles covers future ones")
	}
	return "every admin has a second factor: " + some(with, ", ")
}

func checkFirstToken(p *probe) string {
	for _, t := range must(p.asAdmin().Tokens(p.ctx)).Tokens {
		first := t.Name == "first admin" && t.Role == "admin" && t.Namespace == ""
		requireOr("holdfast token revoke "+t.ID+"  # once you have another admin credential", !first, "token %s, which init created, is still valid", t.ID)
	}
	return "the token that init created is no longer in the token list"
}

func checkRotation(p *probe) string {
	admin, now := p.asAdmin(), p.host.Now()
	due := must(admin.Keyring(p.ctx)).NextRotation
	require(due != nil && due.After(now.Add(-time.Minute)), "the keyring's rotation was due at %v", due)
	for _, t := range must(admin.Tokens(p.ctx)).Tokens {
		overdue := t.Suspended == "" && t.RotationDueAt != nil && t.RotationDueAt.Before(now) && (t.ExpiresAt == nil || t.ExpiresAt.After(now))
		requireOr("holdfast token rotate "+t.ID, !overdue, "the rotation of token %s was due at %v", t.ID, t.RotationDueAt)
	}
	for _, ns := range must(admin.Namespaces(p.ctx)).Namespaces {
		for _, s := range must(p.client(p.admin.Secret, ns.Name).Secrets(p.ctx)).Secrets {
			requireOr("holdfast secret set --namespace "+ns.Name+" "+s.Name, !s.Overdue, "secret %s/%s is older than secrets.max_age", ns.Name, s.Name)
		}
	}
	return "the keyring next rotates on " + due.Format(time.DateOnly) + "; no token or secret is overdue"
}

// awaitKeyReports returns the certificates, once every node has reported its keys or peerTimeout has passed.
// A node that has just joined does so within a few seconds.
func (p *probe) awaitKeyReports() *client.CAStatus {
	const interval = 200 * time.Millisecond
	unreported := func(n client.NodeCertificate) bool { return n.ExpiresAt == nil }
	for waited := time.Duration(0); ; waited += interval {
		ca := must(p.asAdmin().CA(p.ctx))
		if waited >= peerTimeout || !slices.ContainsFunc(ca.Nodes, unreported) {
			return ca
		}
		p.sleep(interval)
	}
}

func checkSealed(p *probe) string {
	p.awaitKeyReports()
	sealed, open := findings{}, findings{}
	for _, n := range must(p.asAdmin().SealStatus(p.ctx)).Nodes {
		if n.State == client.SealSealed {
			sealed.add(n.Name, n.Method)
		} else {
			open.add(n.Name, n.State)
		}
	}
	require(len(open) == 0 && len(sealed) > 0, "%v", open)
	return fmt.Sprintf("every node reports sealed keys (%v)", sealed)
}

// checkAlerts sends nothing to the configured sinks, and reads their record instead.
func checkAlerts(p *probe) string {
	alert := client.Alert{ID: rand.Text(), Time: p.host.Now(), Rule: home, Severity: client.SeverityInfo}
	listener, message := must(net.ListenPacket("udp", "127.0.0.1:0")), make([]byte, 4096)
	defer listener.Close()
	try(alerts.Feature.Of(p.host).Send(p.ctx, client.AlertSink{Type: "syslog", URL: "udp://" + listener.LocalAddr().String()}, alert))
	try(listener.SetDeadline(time.Now().Add(peerTimeout)))
	n, _, err := listener.ReadFrom(message)
	requireOr(fixBuild, strings.Contains(string(message[:n]), alert.ID), "a temporary sink received no alert: %v", err)

	sinks := setting[[]client.AlertSink](p, "alerts.sinks")
	requireOr(`holdfast settings set alerts.sinks '[{name: siem, type: syslog, url: "tls://HOST:6514"}]' && holdfast alerts test`, len(sinks) > 0, "alerts.sinks is empty, so alerts reach nobody")
	history, last := must(p.asAdmin().Alerts(p.ctx)).Alerts, map[string]client.AlertDelivery{}
	slices.SortStableFunc(history, func(a, b client.Alert) int { return a.Time.Compare(b.Time) })
	for _, a := range history {
		for _, d := range a.Deliveries {
			if d.Attempts > 0 {
				last[d.Sink] = d
			}
		}
	}
	var names []string
	for _, sink := range sinks {
		d, tried := last[sink.Name]
		require(tried, "sink %s has no delivery on record", sink.Name)
		require(d.State == "delivered", "the last delivery to sink %s failed: %s", sink.Name, d.Error)
		if strings.HasPrefix(sink.URL, "udp:") {
			sink.Name += " (UDP, so receipt is not confirmed)"
		}
		names = append(names, sink.Name)
	}
	return "a temporary sink received an alert, and the last delivery to each sink succeeded: " + strings.Join(names, ", ")
}

func checkState(p *probe) string {
	p.requireAllServers()
	if len(p.servers) == 1 && must(p.asAdmin().Integrity(p.ctx)).State.Status == "single" {
		notApplicable("the Raft configuration has one server")
	}
	before := p.host.State.Index()
	try(p.propose(p.ctx, fsm.CmdSetCheckpoint, fsm.SetCheckpoint{Kind: fsm.CheckpointHash, Node: fsm.NodeID(p.host.NodeID)}))
	for ; ; p.sleep(200 * time.Millisecond) {
		if s := must(p.asAdmin().Integrity(p.ctx)).State; s.Index > before {
			require(s.Status == "agreed", "the comparison at log index %d is %s", s.Index, s.Status)
			return fmt.Sprintf("%d servers have the hash %.12s at log index %d", len(s.Servers), s.Servers[0].Hash, s.Index)
		}
	}
}

func checkCertificates(p *probe) string {
	const margin = 7 * 24 * time.Hour
	ca := p.awaitKeyReports()
	var dates []time.Time
	valid := func(what string, until *time.Time, fix string) {
		requireOr(fixNodes, until != nil, "%s was not reported", what)
		requireOr(fix, until.Sub(p.host.Now()) > margin, "%s expires on %s", what, until.Format(time.DateOnly))
		dates = append(dates, *until)
	}
	valid("the CA", &ca.Current.ExpiresAt, "")
	for _, n := range ca.Nodes {
		valid("the certificate of node "+n.Name, n.ExpiresAt, fixNodes)
		if n.APIExpiresAt != nil {
			valid("tls.cert_file of node "+n.Name, n.APIExpiresAt, "holdfast ca status  # after replacing that file with a renewed certificate")
		}
	}
	return fmt.Sprintf("the first of %d certificates expires on %s", len(dates), slices.MinFunc(dates, time.Time.Compare).Format(time.DateOnly))
}

func checkBackup(p *probe) string {
	last := must(p.asAdmin().Integrity(p.ctx)).Backup.LastAt
	require(last != nil, "no backup is on record")
	age := p.host.Now().Sub(*last).Round(time.Second)
	evidence := fmt.Sprintf("the last backup is %v old", age)
	require(age < 24*time.Hour, "%s", evidence)
	return evidence
}

func checkSSH(p *probe) string {
	require(p.local.ProbeSSH != nil, "did not run: this program has no SSH client")
	evidence, err := p.local.ProbeSSH(p.ctx)
	require(err == nil, "%v", err)
	return evidence
}

// checkJoinTokens spends its token without a node, since every removed node stays
// in the revocation list for good.
func checkJoinTokens(p *probe) string {
	t := p.token("worker", "")
	try(p.propose(p.ctx, fsm.CmdSpendJoinToken, fsm.SpendJoinToken{ID: t.ID}))
	admitted, refusal, err := p.local.Join(p.ctx, t.Secret, p.markSocket)
	try(err)
	if admitted != "" {
		require(false, "a used token admitted node %s (error removing it: %v)", admitted, p.asAdmin().RemoveNode(p.ctx, admitted))
	}
	require(refusal == client.CodeTokenUsed, "joining failed with %s, want token_used", refusal)
	return "a valid join request with a single-use token marked as spent got token_used"
}
