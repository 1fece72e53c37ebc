package featuretest

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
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
