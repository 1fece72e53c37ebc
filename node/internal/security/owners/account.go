package owners

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/sandbox"
)

// signInDir is where the CLI keeps profiles and sessions, below a home.
const signInDir = ".config/holdfast"

// lacksAccount says why an owner's work may not run as a host account, or returns "".
func (r *Rights) lacksAccount(owner, namespace string, as *fsm.RunAs) string {
	if lost := r.Of(owner, namespace).Lost; lost != "" {
		return lost
	}
	if owner != as.Principal {
		return fmt.Sprintf("it asks for the host account of %s, and belongs to %s", as.Principal, owner)
	}
	return r.host.WhyUnbound(as)
}

// accountVerdict is whether an attempt may run as its host account.
type accountVerdict struct {
	Refusal string          `cbor:"1,keyasint,omitempty"`
	Groups  []fsm.HostGroup `cbor:"2,keyasint,omitempty"` // the supplementary ones
}

// judgeAccount gives a task the groups that it was admitted with and that its owner still has.
// It was placed without regard to later ones.
func judgeAccount(h *feature.Host, task *attempt.Task) accountVerdict {
	as := task.Spec.RunAs
	if as == nil {
		return accountVerdict{Refusal: "it was not admitted with a host account"}
	}
	current := h.AccountOf(as.Principal)
	if why := NewRights(h).lacksAccount(task.Owner, task.Namespace(), as); why != "" || current == nil {
		return accountVerdict{Refusal: cmp.Or(why, "its owner's host account is being changed")}
	}
	removed := func(g fsm.HostGroup) bool {
		return !slices.ContainsFunc(current.Groups, func(kept fsm.HostGroup) bool { return kept.ID == g.ID })
	}
	return accountVerdict{Groups: slices.DeleteFunc(slices.Clone(as.Account.Groups), removed)}
}

var askAccount = attempt.DefineMethod("host-account", func(_ context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (accountVerdict, error) {
	verdict := judgeAccount(h, task)
	if verdict.Refusal != "" {
		reportWaiting(h, task, verdict.Refusal)
	}
	return verdict, nil
})

// AccountHook gives an attempt its host account, or postpones it while its owner has lost that.
var AccountHook attempt.Hook = func(ctx context.Context, a *attempt.Attempt) error {
	as := a.Spec.RunAs
	if as == nil {
		return nil
	}
	verdict, err := askAccount.Call(ctx, a, struct{}{})
	if err != nil {
		return err
	}
	if verdict.Refusal != "" {
		return &attempt.Outage{WaitReason: accountWaitReason(verdict.Refusal)}
	}
	account := &sandbox.HostAccount{Name: as.Account.Name, UID: as.Account.UID, Home: as.Account.Home}
	for _, g := range append([]fsm.HostGroup{as.Account.Group}, verdict.Groups...) {
		account.Groups = append(account.Groups, sandbox.Group(g))
	}
	account.Hidden = append([]string{path.Join(account.Home, signInDir)}, as.Hide...)
	a.Sandbox.Account = account
	for _, variable := range [][2]string{{"HOME", account.Home}, {"USER", account.Name}, {"LOGNAME", account.Name}} {
		given := slices.ContainsFunc(a.Spec.Env, func(entry string) bool { return strings.HasPrefix(entry, variable[0]+"=") })
		if !given {
			a.SetEnv(variable[0], variable[1])
		}
	}
	return nil
}
