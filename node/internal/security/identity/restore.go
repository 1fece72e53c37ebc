package identity

import (
	"crypto/rand"
	"encoding/json"
	"fmt"

	"holdfast/fsm"
	"holdfast/node/internal/security/keyring"
)

// RestoredUser returns a backup's user under a name, encrypted with one of the cluster's keys. They keep their
// password and second factors. Their invitation, their sign-ins in progress and the links that they made stay void.
// So does the password if it is outdated: lastPassword, from fsm.LastPasswordOf, names another.
func RestoredUser(backup fsm.Reader, u fsm.User, name, lastPassword string, key fsm.Key) (_ fsm.User, outdated bool, _ error) {
	if !validName.MatchString(name) {
		return u, false, invalid("invalid name %.110q: %s", name, nameRule)
	}
	a := account{User: u}
	plaintext, err := keyring.Open(backup, u.Credentials, "user", u.Name)
	if err == nil {
		err = json.Unmarshal(plaintext, &a.credentials)
	}
	if err != nil {
		return u, false, fmt.Errorf("open the credentials of user %s: %w", u.Name, err)
	}
	if saved := a.passwordID(); saved != "" && lastPassword != "" && saved != lastPassword {
		a.Password, outdated = newHash(), true
	}
	a.signOut()
	a.Name, a.Revision = name, rand.Text()
	a.Invitation, a.InvitationDigest, a.Ceremony = nil, "", nil
	plaintext, err = json.Marshal(a.credentials)
	if err != nil {
		return u, false, err
	}
	a.Credentials, err = keyring.Seal(key, plaintext, "user", name)
	return a.User, outdated, err
}

// passwordID is empty for an account that no password opens. Each password has a salt of its own.
func (a *account) passwordID() string {
	if a.Password == nil || a.Password.Key == nil {
		return ""
	}
	return digest(string(a.Password.Salt))
}

// lastPassword returns the PasswordID for a user's deletion, which credentials that do not open must not prevent.
func (s *Service) lastPassword(u fsm.User) string {
	a, err := s.unseal(u)
	if err != nil || s.host.State.RequireLevel(fsm.PartialRestoreLevel, "").Code != fsm.OK {
		return ""
	}
	return a.passwordID()
}
