package handover

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/security/identity"
)

func isKey(kind fsm.OwnedKind) bool { return kind == fsm.OwnedToken || kind == fsm.OwnedInvitation }

// moveKeys transfers the selected tokens and invitations, which ends their suspension.
func (m *mover) moveKeys(ctx context.Context, kinds []fsm.OwnedKind) {
	users, view := identity.Feature.Of(m.host), m.host.State.View()
	behindRecipient := slices.Collect(fsm.CreatorsOf(view, m.To))
	var keys []string
	var items []client.Leftover
	for o := range m.entries(m.host, kinds...) {
		key := fsm.KeyOf(o.Kind, o.ID)
		if o.Personal || !o.Active || key == m.To || !m.selectsKey(view, o) {
			continue
		}
		err := cmp.Or(users.MayTransferKey(m.caller, key), users.MayReceiveKey(m.To, key))
		if slices.Contains(behindRecipient, key) {
			err = problem.New(client.CodeConflict, "%s descends from it: transfer it to somebody else", m.To)
		}
		if err != nil {
			m.add(show(o), err)
			continue
		}
		o.Suspended = 0
		keys, items = append(keys, key), append(items, show(o))
	}
	_, err := users.TransferKeys(ctx, m.caller, keys, m.To)
	for _, item := range items {
		m.add(item, err)
	}
}

// selectsKey includes what a chosen token has issued, unless a token in between was revoked.
// Nor does it include what a rotation has suspended, because a thief may have issued that.
func (t *Transfer) selectsKey(view fsm.View, o fsm.Owned) bool {
	if len(t.IDs) == 0 || slices.Contains(t.IDs, o.ID) {
		return true
	}
	afterRotation := o.Suspended&fsm.IssuerRotated != 0
	for creator := range fsm.CreatorsOf(view, fsm.KeyOf(o.Kind, o.ID)) {
		wasRotated := afterRotation && fsm.SuspensionOf(view, creator)&fsm.IssuerRotated == 0
		if _, exists := fsm.FindIssuedKey(view, creator); !exists || wasRotated {
			break
		}
		if slices.Contains(t.IDs, strings.TrimPrefix(creator, "token:")) {
			return true
		}
	}
	return false
}
