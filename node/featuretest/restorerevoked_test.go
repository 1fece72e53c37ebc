package featuretest

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/nodetest"
)

// guards P8
func TestRestoreSaysWhatCameBack(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	nodes, ctx := nodetest.Start(t, 2), t.Context()
	leader := loginOn(t, nodes[0])
	ada, _ := leader.user(t, "ada", "submitter")
	leader.user(t, "lee", "submitter")
	token := accessMust(ada.CreatePersonalToken(ctx, client.PersonalTokenRequest{}))(t)
	laptop := leader.Client(t, token.Secret)
	var snapshot bytes.Buffer
	accessMust(leader.Admin.SnapshotSave(ctx, &snapshot))(t)
	secretOK(t, leader.Admin.RevokeToken(ctx, token.ID))
	secretOK(t, leader.Admin.DeleteUser(ctx, "lee"))
	restore := func(through *client.Client, keep bool) *client.RestoreReport {
		return accessMust(through.SnapshotRestoreWith(ctx, bytes.NewReader(snapshot.Bytes()), client.RestoreOptions{KeepRevoked: keep}))(t)
	}

	kept := restore(nodes[1].Admin, true)
	mcpContains(t, fmt.Sprint(kept.KeptRevoked), token.ID, "lee (submitter)")
	loginWant(t, client.CodeUnauthenticated, loginErr(laptop.WhoAmI(ctx)))
	if len(kept.Added) > 0 || kept.UnknownHistory {
		t.Errorf("got %+v", kept)
	}

	mcpContains(t, fmt.Sprint(restore(leader.Admin, false).Added), token.ID, "lee (submitter)")
	accessMust(laptop.WhoAmI(ctx))(t)
	audited := auditorFinds(t, leader.Admin, client.EventQuery{Types: []string{"backup.accessed"}}, func(e client.Event) string { return e.Action + " " + e.Target })
	mcpContains(t, strings.Join(audited, "\n"), "restore.added API tokens: "+token.ID, "restore.added users: lee")

	fresh := restore(nodetest.Start(t, 1)[0].Admin, true)
	mcpContains(t, fmt.Sprint(fresh.Added), "ada", "lee")
	if !fresh.UnknownHistory {
		t.Errorf("a new cluster reports %+v", fresh)
	}
}

// A new setting that lets someone in belongs in fsm's admittingSettings, and any other here.
func TestEverySettingIsJudgedForKeepRevoked(t *testing.T) {
	admitNobody := strings.Fields(`alerts.rules alerts.sinks audit.retention_days
		backup.content backup.interval backup.keep backup.restored_outputs backup.s3 backup.verify_interval clock.grace e2b.enabled
		egress.max_bytes egress.max_connections events.retention_days images.build_cache images.cache images.max_size images.mirrors
		integrity.interval jobs.max_unfinished keyring.rotation_period login.lockout_duration login.lockout_threshold mail.server
		mcp.client_metadata_documents mcp.enabled mfa.code_limits mfa.required_roles mfa.sms mfa.step_up_window
		network.cert_warning_days network.interval network.services network.timeout previews.max_share
		rate_limit.auth rate_limit.files rate_limit.follow_up rate_limit.general rate_limit.mcp rate_limit.overrides rate_limit.workspace
		secrets.max_age sessions.access_token_ttl sessions.idle_timeout sessions.lifetime sessions.mcp_refresh_grace slurm.partitions
		storage.cache storage.direct_reads storage.grace storage.max_chunks storage.max_disk storage.quota storage.quotas storage.retention
		storage.s3 storage.scrub_interval workers.pools workers.remove_after`)
	for _, s := range settings.All() {
		if fsm.SettingAdmits(s.Name) == slices.Contains(admitNobody, s.Name) {
			t.Errorf("%s must be in exactly one of the two lists", s.Name)
		}
	}
}
