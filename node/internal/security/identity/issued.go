package identity

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
)

// keysPerCommand keeps a command within its size, although an invitation's name can be long.
const keysPerCommand = 4000

// admitNodes stands for what a join token gives, among the actions of other keys.
const admitNodes = "admitting nodes"

// RightsChange is a change that can take rights from the issuers of keys, or give them back.
type RightsChange struct {
	Caller *pipeline.Caller
	// Ends is the user whom it deletes or disables, or the token that it revokes. The
	// state machine suspends their keys in the same command.
	Ends string
	// TransferKeys gives the caller the keys that would be suspended, if it holds all that they give.
	TransferKeys bool
}

// ChangeRights makes a change with apply. It then suspends the keys that give a right which their issuers
// have lost by it, and resumes those whose issuers hold all again. It returns a notice for the caller, or "".
//
// A nil Service, that of a server without users, only applies the change.
func (s *Service) ChangeRights(ctx context.Context, change RightsChange, apply func() error) (notice string, _ error) {
	if s == nil {
		return "", apply()
	}
	if change.TransferKeys {
		if err := change.Caller.RequireCurrentSecret(change.Caller.Token); err != nil {
			return "", err
		}
	}
	if err := s.host.Barrier(ctx); err != nil {
		return "", err
	}
	before := s.host.State.View()
	taken, err := s.takeOverFromEnded(ctx, change)
	if err != nil {
		return "", err
	}
	applyErr := apply()

	// A change may have taken effect although it failed, or its caller has hung up.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*proposeTimeout)
	defer cancel()
	more, err := s.followRights(ctx, change, before)
	switch {
	case applyErr != nil:
		return "", applyErr
	case err != nil: // a code that no client retries, since a repeated change takes no right
		return "", pipeline.Errorf(client.CodeConflict, "the change was made, but the keys that depend on it may still work (%v): "+
			"'holdfast security grade' names them", err)
	}
	return s.keysNotice(ctx, change, before, taken+more), nil
}

// takeOverFromEnded precedes the change, so that the keys work throughout.
func (s *Service) takeOverFromEnded(ctx context.Context, change RightsChange) (taken int, _ error) {
	view := s.host.State.View()
	if !change.TransferKeys || change.Ends == "" || s.issuerAt(view, change.Ends) == nil {
		return 0, nil
	}
	if change.Ends == change.Caller.Principal {
		return 0, invalid("%s cannot take over its own keys: make the call with the credential that should get them, or transfer them first", change.Ends)
	}
	if name, isUser := strings.CutPrefix(change.Ends, "user:"); isUser {
		if err := s.MayManage(change.Caller, name); err != nil {
			return 0, err
		}
	}
	return s.takeOver(ctx, change, change.Ends)
}

// takeOver gives the caller those of the KeysUnder some principals that it may have. It leaves those
// that an earlier revocation or rotation has suspended, because a thief may have issued them.
func (s *Service) takeOver(ctx context.Context, change RightsChange, principals ...string) (taken int, _ error) {
	c, view := change.Caller, s.host.State.View()
	under := fsm.KeysUnder(view, principals...)
	var keys []string
	for k := range fsm.IssuedKeys(view) {
		mayBeStolen := fsm.SuspensionOf(view, k.Key)&fsm.MayBeStolen != 0
		if under[k.Key] && k.Key != change.Ends && !mayBeStolen && s.MayTransferKey(c, k.Key) == nil {
			keys = append(keys, k.Key)
		}
	}
	return s.TransferKeys(ctx, c, keys, c.Principal)
}

// MayTransferKey refuses a caller who could not have issued a key, since a transfer keeps it working.
func (s *Service) MayTransferKey(c *pipeline.Caller, key string) error {
	if err := c.RequireCurrentSecret(c.Token); err != nil {
		return err
	}
	if lacking := Withheld(s.host.Pipeline, s.host.State.View(), c, key); len(lacking) > 0 {
		return pipeline.Errorf(client.CodeForbidden, "%s does not hold all that it gives, such as %s: ask a cluster-wide admin", c.Principal, lacking[0])
	}
	return nil
}

// MayReceiveKey refuses a new issuer who could not have issued a key. It would work for whoever
// knows its secret, in the name of somebody who cannot answer for it.
func (s *Service) MayReceiveKey(to, key string) error {
	view := s.host.State.View()
	recipient, _ := ownerAt(s.host.Pipeline, view, to, "")
	if lacking := Withheld(s.host.Pipeline, view, recipient, key); len(lacking) > 0 {
		return pipeline.Errorf(client.CodeForbidden, "%s does not hold all that it gives, such as %s: transfer it to somebody who does, or revoke it", to, lacking[0])
	}
	return nil
}

// TransferKeys makes a principal the issuer of some keys, and returns how many have moved. See MayTransferKey.
func (s *Service) TransferKeys(ctx context.Context, c *pipeline.Caller, keys []string, to string) (moved int, _ error) {
	for batch := range slices.Chunk(keys, keysPerCommand) {
		result, err := s.proposeAs(ctx, c.Principal, fsm.CmdTransferKeys, fsm.TransferKeys{Keys: batch, To: to})
		if err != nil {
			return moved, err
		}
		moved += int(result.Count)
	}
	return moved, nil
}

// followRights brings the suspensions in line with what has changed since a view. It returns how many keys the caller took over.
func (s *Service) followRights(ctx context.Context, change RightsChange, before fsm.View) (taken int, _ error) {
	if err := s.host.Barrier(ctx); err != nil {
		return 0, err
	}
	found := s.compareRights(before, s.host.State.View())
	if change.TransferKeys && len(found.Lost) > 0 {
		var err error
		taken, err = s.takeOver(ctx, change, found.Lost...)
		if _, refused := errors.AsType[*fsm.RefusedError](err); err != nil && !refused { // a caller who has just lost access gets none
			return taken, err
		}
		found = s.compareRights(before, s.host.State.View())
	}
	var commands []fsm.FollowRights
	for batch := range slices.Chunk(found.Lost, keysPerCommand) {
		commands = append(commands, fsm.FollowRights{Lost: batch})
	}
	for batch := range slices.Chunk(found.Regained, keysPerCommand) {
		commands = append(commands, fsm.FollowRights{Regained: batch})
	}
	for _, command := range commands {
		if _, err := s.proposeAs(ctx, change.Caller.Principal, fsm.CmdFollowRights, command); err != nil {
			return taken, err
		}
	}
	return taken, nil
}

// compareRights judges each key against its creator and the person behind it, as far as they still exist.
func (s *Service) compareRights(before, after fsm.View) (found fsm.FollowRights) {
	type issuer struct {
		before, after *pipeline.Caller
		changed       bool
	}
	issuers := map[string]issuer{}
	for k := range fsm.IssuedKeys(after) {
		suspended := fsm.SuspensionOf(after, k.Key)&fsm.IssuerLostRights != 0
		var judged, lacks, lost bool
		for _, principal := range slices.Compact([]string{k.Creator, k.Owner}) {
			i, known := issuers[principal]
			if !known {
				i = issuer{before: s.issuerAt(before, principal), after: s.issuerAt(after, principal)}
				i.changed = i.before != nil && i.after != nil && !reflect.DeepEqual(i.before.Roles, i.after.Roles)
				issuers[principal] = i
			}
			if i.after == nil || !i.changed && !suspended {
				continue
			}
			lacking := Withheld(s.host.Pipeline, after, i.after, k.Key)
			judged, lacks = true, lacks || len(lacking) > 0
			if i.changed && len(lacking) > 0 { // what they never held, somebody else has given
				earlier := Withheld(s.host.Pipeline, after, i.before, k.Key)
				lost = lost || slices.ContainsFunc(lacking, func(right string) bool { return !slices.Contains(earlier, right) })
			}
		}
		if lost {
			found.Lost = append(found.Lost, k.Key)
		} else if suspended && judged && !lacks {
			found.Regained = append(found.Regained, k.Key)
		}
	}
	return found
}

// issuerAt returns an issuer with their roles, even if they are disabled or suspended. It is nil once they are gone.
func (s *Service) issuerAt(view fsm.View, principal string) *pipeline.Caller {
	c, lost := ownerAt(s.host.Pipeline, view, principal, "")
	switch {
	case errors.Is(lost, errDeleted), errors.Is(lost, errRevoked):
		return nil
	case errors.Is(lost, errNotAdmitted):
		c.Roles = []pipeline.HeldRole{} // their bindings do not count either
	}
	return c
}

// Withheld lists what a key gives, and a caller does not hold.
func Withheld(pipe *pipeline.Pipeline, view fsm.View, c *pipeline.Caller, key string) []string {
	kind, id, _ := strings.Cut(key, ":")
	if fsm.OwnedKind(kind) == fsm.OwnedInvitation {
		key = fsm.User{Name: id}.Principal()
	} else if t, _ := fsm.FindToken(view, id); t.Role == fsm.RoleNode {
		if c.IsClusterAdmin() {
			return nil
		}
		return []string{admitNodes}
	}
	holder, _ := ownerAt(pipe, view, key, "")
	return pipe.Withheld(c, holder)
}

// ConfirmIssuer follows the creation of a token or an invitation, whose secret must be withheld if it fails.
// A request that was under way while its caller lost access would otherwise leave a key that nothing suspends.
func (s *Service) ConfirmIssuer(c *pipeline.Caller, key string) error {
	if s == nil {
		return nil
	}
	view := s.host.State.View()
	issuer, lost := ownerAt(s.host.Pipeline, view, c.Principal, "")
	_, signedIn := fsm.Sessions.Get(view, c.Session)
	_, isIssued := fsm.FindIssuedKey(view, key) // a personal token gives nothing of its own
	hasAccess := lost == nil && (signedIn || c.Session == "")
	if !hasAccess || isIssued && len(Withheld(s.host.Pipeline, view, issuer, key)) > 0 {
		return pipeline.Errorf(client.CodeForbidden, "%s lost access or a right during this request: ask an admin", c.Principal)
	}
	token, _ := fsm.FindToken(view, c.Token.ID)
	return c.RequireCurrentSecret(token)
}

// revokePersonalTokens follows the end of a user's sessions, which could create more.
func (s *Service) revokePersonalTokens(ctx context.Context, c *pipeline.Caller, u fsm.User) error {
	for _, id := range fsm.PersonalTokensOf(s.host.State, u) {
		_, err := s.proposeAs(ctx, c.Principal, fsm.CmdRevokeToken, fsm.RevokeToken{ID: id})
		if err != nil && !refusedWith(err, fsm.CodeNotFound) {
			return err
		}
	}
	return nil
}

// ConfirmPersonalToken ends the suspension of one of the caller's. The reset that caused it has ended
// all their sessions, so the caller has signed in since.
func (s *Service) ConfirmPersonalToken(ctx context.Context, c *pipeline.Caller, id string) error {
	return s.updateSelf(ctx, c, func(a *account) error {
		if fsm.SuspensionOf(s.host.State, fsm.KeyOf(fsm.OwnedToken, id)) != 0 {
			a.effects.ConfirmToken = id
		}
		return nil
	})
}
