package identity

import (
	"encoding/hex"
	"errors"
	"strings"

	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
)

// ActAs gives a caller the roles that its Principal holds now, for something that
// the principal left behind at the time since, such as a link. It fails once the
// token, the user or, if set, the caller's Session has ended.
func (s *Service) ActAs(c *pipeline.Caller, since int64) error {
	v, now := s.host.State.View(), s.now()
	switch kind, name, _ := strings.Cut(c.Principal, ":"); kind {
	case "local": // whoever can use a node's socket
		c.Role = fsm.RoleAdmin
	case "user":
		u, ok := fsm.Users.Get(v, name)
		role := roleOf(v, u)
		if !ok || u.Disabled || role == "" || u.CreatedAt > since {
			return errors.New("the user was disabled or deleted")
		}
		if _, _, _, ok := live(v, c.Session, now); c.Session != "" && !ok {
			return errSessionEnded
		}
		become(v, c, u, role)
	}
	if err := s.host.Pipeline.Resolve(c); err != nil {
		return err
	}
	if expires := c.Token.Expires; expires != 0 && expires <= now {
		return errors.New("the token has expired")
	}
	return nil
}

// CredentialVersion identifies the secret that a caller has presented: one secret of a
// token, or a user's credentials until they are next reset. What the caller derives from
// it, such as a link, keeps the version in secret and must end with it.
func (s *Service) CredentialVersion(c *pipeline.Caller) string {
	if c.Token.ID == "" {
		u, _ := s.userOf(c) // a socket's caller has none
		return u.Epoch
	}
	hash := c.Token.Hash
	if presented, sent := c.PresentedSecret(); sent {
		hash = presented // during an overlap it may be the previous one
	}
	return hex.EncodeToString(hash[:])
}

// AcceptsVersion reports whether a CredentialVersion is still good for a caller that
// ActAs has completed. A Session outlasts the changes that its user makes through it.
func (s *Service) AcceptsVersion(c *pipeline.Caller, version string) bool {
	if c.Token.ID == "" {
		u, _ := fsm.Users.Get(s.host.State, strings.TrimPrefix(c.Principal, "user:"))
		return c.Session != "" || u.Epoch == version
	}
	if r := c.Token.Rotation; r != nil && version == hex.EncodeToString(r.Previous[:]) {
		return s.now() < r.PreviousUntil
	}
	return version == hex.EncodeToString(c.Token.Hash[:])
}
