package policy

import (
	"fmt"
	"testing"

	"holdfast/fsm"
)

func TestRulesAboutAForgottenOwner(t *testing.T) {
	const token, user = "token:gone", "deleted:carol"
	for _, c := range []struct {
		principal, condition string
		ofToken, ofUser      bool // whether it forbids
	}{
		{"principal", "", true, true},
		{`principal in Tenant::"default"`, "", true, true},
		{`principal in Tenant::"ml"`, "", false, false},
		{`principal == Principal::"token:gone"`, "", true, false},
		{`principal in Token::"ci"`, "", false, false},
		{`principal in Role::"operator"`, "", false, false},
		{"principal", `unless { principal in Role::"admin" }`, false, false},
		{"principal", `unless { principal in Token::"ci" }`, false, true},
		{"principal", `unless { principal in Token::"ci" && principal in Role::"operator" }`, false, true},
		{"principal", `unless { principal == Principal::"user:bob" }`, true, true},
	} {
		rule := fmt.Sprintf(`forbid (%s, action, resource) %s;`, c.principal, c.condition)
		g := NewGrants(func(string) string { return "" })
		if err := g.Validate(rule); err != nil {
			t.Fatal(err)
		}
		g.Set(rule)
		for owner, want := range map[string]bool{token: c.ofToken, user: c.ofUser} {
			a := g.Forgotten(fsm.DefaultNamespace, owner)
			for _, why := range []string{a.ForbidsSecret("key"), a.ForbidsMount(fsm.Mount{Source: "/data"})} {
				if (why != "") != want {
					t.Errorf("%s says of %s: %q", rule, owner, why)
				}
			}
		}
	}
}
