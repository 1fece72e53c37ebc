package identity

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
)

const (
	maxGroups     = 64
	updateRetries = 20
	nameRule      = "use up to 100 lowercase letters, digits and . _ - + @, starting with a letter or digit"
)

var validName = lazyregexp.New(`^[a-z0-9][a-z0-9._@+-]{0,99}$`)

// Normalize returns the one spelling of a username that is stored and counted.
func Normalize(name string) string { return strings.ToLower(strings.TrimSpace(name)) }

// credentials is the plaintext of fsm.User.Credentials.
type credentials struct {
	Password   *passwordHash     `json:"password,omitempty"`
	Enrolled   map[string]factor `json:"factors,omitempty"`  // by method
	Recovery   []string          `json:"recovery,omitempty"` // digests of the unused codes
	Challenges []challenge       `json:"challenges,omitempty"`
	Enrollment *enrollment       `json:"enrollment,omitempty"`
	Ceremony   *ceremony         `json:"ceremony,omitempty"`
	Failures   failures          `json:"failures,omitzero"`
	Sent       []sentMessage     `json:"sent,omitempty"`

	InvitationDigest string `json:"invitation,omitempty"`
}

// account is a decrypted user that is being changed.
type account struct {
	fsm.User
	credentials
	effects fsm.PutUser
	admin   string // who makes the change, if it is an administrator's
}

// signOut ends sign-ins in progress, and all sessions but effects.KeepSession.
func (a *account) signOut() { a.Epoch, a.Challenges, a.Enrollment = rand.Text(), nil, nil }

func (a *account) dropFactors() { a.Factors, a.Enrolled, a.Recovery = nil, nil, nil }

func (s *Service) unseal(u fsm.User) (*account, error) {
	a := &account{User: u, credentials: credentials{Enrolled: map[string]factor{}}}
	return a, s.open(u.Credentials, &a.credentials, "user", u.Name)
}

func (s *Service) find(ctx context.Context, name string) (fsm.User, error) {
	if err := s.host.Barrier(ctx); err != nil {
		return fsm.User{}, err
	}
	u, ok := fsm.Users.Get(s.host.State, Normalize(name))
	if ok {
		return u, nil
	}
	for refused := range fsm.RefusedIdentities.Scan(s.host.State, "", "") {
		if refused.Name == Normalize(name) {
			return u, pipeline.Errorf(client.CodeNotFound, "user %s was deleted: to let them sign in again, run 'holdfast user admit %[1]s'", refused.Name)
		}
	}
	return u, pipeline.Errorf(client.CodeNotFound, "user %.100q does not exist", name)
}

func (s *Service) save(ctx context.Context, a *account) (err error) {
	if a.Password != nil && a.Password.NeedsMFA && len(a.Factors) == 0 {
		return invalid("the password is too short to be used without MFA: set one of at least %d characters", minPassword)
	}
	if a.Credentials, err = s.seal(ctx, a.credentials, "user", a.Name); err != nil {
		return err
	}
	a.effects.IfRevision, a.Revision = a.Revision, rand.Text()
	a.effects.User = a.User
	_, err = s.proposeAs(ctx, a.admin, fsm.CmdPutUser, a.effects)
	return err
}

// update applies change to a user atomically. It may call change more than once.
func (s *Service) update(ctx context.Context, name string, change func(*account) error) (fsm.User, error) {
	for try := 0; ; try++ {
		u, err := s.find(ctx, name)
		if err != nil {
			return u, err
		}
		a, err := s.unseal(u)
		if err == nil {
			err = change(a)
		}
		if err == nil {
			err = s.save(ctx, a)
		}
		if !refusedWith(err, fsm.CodeConflict) || try == updateRetries {
			return a.User, err
		}
	}
}

// Self returns the user of a caller who may manage their own account.
func (s *Service) Self(c *pipeline.Caller) (fsm.User, error) {
	u, ok := s.userOf(c)
	if !ok || c.Scopes != nil || c.Confined != "" {
		return u, invalid("%s is not a signed-in user: run 'holdfast login'", c.Principal)
	}
	return u, nil
}

func (s *Service) userOf(c *pipeline.Caller) (fsm.User, bool) {
	if c.Session == "" {
		return fsm.User{}, false
	}
	return fsm.Users.Get(s.host.State, strings.TrimPrefix(c.Principal, "user:"))
}

func (s *Service) updateSelf(ctx context.Context, c *pipeline.Caller, change func(*account) error) error {
	u, err := s.Self(c)
	if err != nil {
		return err
	}
	_, err = s.update(ctx, u.Name, func(a *account) error {
		if _, ok := fsm.Sessions.Get(s.host.State, c.Session); !ok {
			return errSessionEnded
		}
		a.effects.KeepSession = c.Session
		return change(a)
	})
	return err
}

// roleOf returns a user's own role, or "" if no rule of their provider admits them.
func roleOf(r fsm.Reader, u fsm.User) string {
	if u.Provider == "" {
		return u.Role
	}
	return providers.Get(r)[u.Provider].Role(u.Issuer, u.Memberships)
}

// Describe returns a user as the API shows them.
func (s *Service) Describe(u fsm.User) client.User {
	out := client.User{
		Name: u.Name, RequireMFA: u.RequireMFA, Role: roleOf(s.host.State, u), Groups: u.Groups, Provider: u.Provider, MFA: u.Factors,
		Disabled: u.Disabled, Locked: fsm.LockedOut(s.host.State, u.Name, s.now()), CreatedAt: time.Unix(0, u.CreatedAt).UTC(),
	}
	out.HostAccount = ShowHostAccount(u.HostAccount)
	out.ObjectID = objectIDOf(u)
	if u.Invitation != nil {
		out.InvitedUntil = new(time.Unix(0, u.Invitation.Expires).UTC())
		out.InvitationSuspended = fsm.SuspensionOf(s.host.State, fsm.KeyOf(fsm.OwnedInvitation, u.Name)).String()
		if a, err := s.unseal(u); err == nil && a.InvitationDigest == "" {
			out.InvitationSuspended = "the link ended when the user was disabled"
		}
	}
	return out
}

// WhoAmI describes any caller.
func (s *Service) WhoAmI(c *pipeline.Caller) client.WhoAmI {
	who := client.WhoAmI{Principal: c.Principal, Role: cmp.Or(c.CustomRole, c.Role.String()), SessionID: c.Session}
	who.HostAccount = ShowHostAccount(s.host.AccountOf(c.Principal))
	if u, ok := s.userOf(c); ok {
		who.User, who.MFARequired = new(s.Describe(u)), s.mustEnroll(c) || onlyDormant(c)
	}
	return who
}

// MayManage refuses a caller who holds less than a user. A deleted user holds nothing.
func (s *Service) MayManage(c *pipeline.Caller, name string) error {
	if u, ok := fsm.Users.Get(s.host.State, name); ok {
		return s.mayManage(c, u)
	}
	return nil
}

// mayManage refuses a caller who holds less than the user does, bindings included.
func (s *Service) mayManage(c *pipeline.Caller, u fsm.User) error {
	target := &pipeline.Caller{Principal: u.Principal(), Groups: u.Groups}
	target.SetRole(cmp.Or(roleOf(s.host.State, u), "none"))
	return s.host.Pipeline.MayActAs(c, target)
}

// CreateUser creates a user with a password.
func (s *Service) CreateUser(ctx context.Context, c *pipeline.Caller, req client.UserRequest) (client.User, error) {
	a := &account{User: fsm.User{Name: Normalize(req.Name)}}
	if !validName.MatchString(a.Name) {
		return client.User{}, invalid("invalid username %.100q: %s", req.Name, nameRule)
	}
	err := s.host.Barrier(ctx)
	if err == nil {
		err = s.apply(ctx, c, a, client.UserUpdate{Role: &req.Role, Groups: &req.Groups, Password: &req.Password})
	}
	if err == nil {
		err = s.save(ctx, a)
	}
	u, _ := fsm.Users.Get(s.host.State, a.Name)
	return s.Describe(u), err
}

// UpdateUser makes an administrator's change.
func (s *Service) UpdateUser(ctx context.Context, c *pipeline.Caller, name string, req client.UserUpdate) (client.User, error) {
	u, err := s.update(ctx, name, func(a *account) error {
		if err := s.mayManage(c, a.User); err != nil {
			return err
		}
		a.admin = c.Principal
		a.effects.SuspendTokens = req.Password != nil && s.host.State.Level() >= fsm.StolenSecretLevel
		return s.apply(ctx, c, a, req)
	})
	if err == nil && req.SignOut {
		err = s.revokePersonalTokens(ctx, c, u)
	}
	return s.Describe(u), err
}

func (s *Service) apply(ctx context.Context, c *pipeline.Caller, a *account, req client.UserUpdate) error {
	changesSignIn := req.Password != nil || req.ResetMFA || req.RequireMFA != nil || req.ObjectID != ""
	if changesSignIn || a.Principal() == c.Principal {
		if err := c.MayIssueCredentials(); err != nil {
			return err
		}
	}
	if err := s.applyHostAccount(ctx, c, a, req, changesSignIn); err != nil {
		return err
	}
	if a.Provider != "" && (req.Role != nil || req.Groups != nil || req.Password != nil) {
		return invalid("the role, groups and password of %s come from provider %s: change its rules, or bind a role", a.Name, a.Provider)
	}
	if req.Role != nil {
		if err := s.host.Pipeline.MayGrant(c, *req.Role, fsm.AllNamespaces); err != nil {
			return err
		}
		a.Role = *req.Role
	}
	if req.Groups != nil {
		a.Groups = slices.Compact(slices.Sorted(slices.Values(*req.Groups)))
		if len(a.Groups) > maxGroups || slices.ContainsFunc(a.Groups, func(g string) bool { return !validName.MatchString(g) }) {
			return invalid("invalid groups: give at most %d, and in each name %s", maxGroups, nameRule)
		}
	}
	if req.Disabled != nil {
		a.Disabled = *req.Disabled
		a.effects.Disables = a.Disabled
	}
	if req.ResetMFA {
		a.dropFactors()
	}
	if req.RequireMFA != nil {
		a.RequireMFA = *req.RequireMFA
	}
	if req.ObjectID != "" {
		if err := s.linkObjectID(a, req.ObjectID); err != nil {
			return err
		}
	}
	if a.Disabled {
		a.InvitationDigest = ""
	}
	if a.Disabled || req.ResetMFA || req.SignOut {
		a.signOut()
	}
	if req.SignOut {
		a.SignOuts++
	}
	if a.effects.Unlock = req.Unlock || req.ResetMFA || req.Password != nil; a.effects.Unlock {
		a.Failures, a.Sent = failures{}, nil
	}
	if err := s.mayManage(c, a.User); err != nil || req.Password == nil {
		return err
	}
	return s.setPassword(ctx, a, *req.Password)
}

// DeleteUser deletes a user.
func (s *Service) DeleteUser(ctx context.Context, c *pipeline.Caller, name string) (notice string, _ error) {
	u, err := s.find(ctx, name)
	if err == nil {
		err = s.mayManage(c, u)
	}
	if err == nil {
		_, err = s.proposeAs(ctx, c.Principal, fsm.CmdDeleteUser, s.deletionOf(u))
	}
	if err != nil {
		return "", err
	}
	return s.returnNotice(u), nil
}

// returnNotice says whether a deleted user can come back through their provider. It is empty for other users.
func (s *Service) returnNotice(u fsm.User) string {
	if _, refused := fsm.FindRefusedIdentity(s.host.State, u.Issuer, u.Subject); refused {
		return fmt.Sprintf("their sign-in through %s is refused until you run 'holdfast user admit %s'", u.Provider, u.Name)
	}
	if u.Provider == "" || roleOf(s.host.State, u) == "" {
		return ""
	}
	return fmt.Sprintf("%s can sign in again through %s, which creates a new account: to keep them out, remove them at that provider", u.Name, u.Provider)
}
