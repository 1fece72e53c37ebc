package featuretest

import (
	"testing"

	"holdfast/client"
	"holdfast/node/nodetest"
)

// guards P8
func TestPersonalTokenIssuesNoCredential(t *testing.T) {
	t.Parallel()
	n := loginOn(t, nodetest.Start(t, 1)[0])
	ctx := t.Context()
	alice, _ := n.user(t, "alice", "admin")
	n.user(t, "bob", "admin")
	ci := accessToken(t, n.Admin, client.TokenRequest{Role: "admin"})
	token := accessMust(alice.CreatePersonalToken(ctx, client.PersonalTokenRequest{}))(t)
	personal := n.Client(t, token.Secret)

	update := func(name string, change client.UserUpdate) error {
		return loginErr(personal.UpdateUser(ctx, name, change))
	}
	for what, err := range map[string]error{
		"an API token":           loginErr(personal.CreateToken(ctx, client.TokenRequest{Role: "admin"})),
		"a join token":           loginErr(personal.CreateToken(ctx, client.TokenRequest{Role: "node"})),
		"another token's secret": loginErr(personal.RotateToken(ctx, ci.ID, client.TokenRotation{})),
		"a user":                 loginErr(personal.CreateUser(ctx, client.UserRequest{Name: "carol", Role: "admin", Password: loginPassword})),
		"an invitation":          loginErr(personal.InviteUser(ctx, client.InvitationRequest{Name: "dave", Role: "admin", OptionalMFA: true})),
		"its user's password":    update("alice", client.UserUpdate{Password: new(loginPassword + " again")}),
		"its user's groups":      update("alice", client.UserUpdate{Groups: &[]string{"other"}}),
		"another's password":     update("bob", client.UserUpdate{Password: new(loginPassword + " again")}),
		"another's factors":      update("bob", client.UserUpdate{ResetMFA: true}),
	} {
		if !client.HasCode(err, client.CodeForbidden) {
			t.Errorf("%s: %v", what, err)
		}
	}

	// It can still take access away, and replace its own secret.
	secretOK(t, update("bob", client.UserUpdate{Disabled: new(true)}))
	secretOK(t, personal.RevokeToken(ctx, ci.ID))
	accessMust(personal.RotateToken(ctx, token.ID, client.TokenRotation{}))(t)
}
