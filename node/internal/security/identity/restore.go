package identity

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"

	"holdfast/fsm"
	"holdfast/node/internal/security/keyring"
)

// RestoredUser returns a backup's user under a name, encrypted with one of the cluster's keys. They keep their
// password and second factors. Their invitation, their sign-ins in progress and the links that they made stay void.
// So does what was replaced later, as last tells.
func RestoredUser(backup fsm.Reader, u fsm.User, name string, last fsm.CredentialIDs, key fsm.Key) (_ fsm.User, dropped Dropped, _ error) {
	if !validName.MatchString(name) {
		return u, dropped, invalid("invalid name %.110q: %s", name, nameRule)
	}
	a, err := accountIn(backup, u)
	if err != nil {
		return u, dropped, err
	}
	dropped = a.dropOutdated(last)
	a.signOut()
	a.Name, a.Revision = name, rand.Text()
	a.Invitation, a.InvitationDigest, a.Ceremony = nil, "", nil
	plaintext, err := json.Marshal(a.credentials)
	if err != nil {
		return u, dropped, err
	}
	a.Credentials, err = keyring.Seal(key, plaintext, "user", name)
	return a.User, dropped, err
}

// CredentialIDsOf returns those of a user whom a state has.
func CredentialIDsOf(r fsm.Reader, u fsm.User) (fsm.CredentialIDs, error) {
	a, err := accountIn(r, u)
	return a.credentialIDs(), err
}

func accountIn(r fsm.Reader, u fsm.User) (account, error) {
	a := account{User: u}
	plaintext, err := keyring.Open(r, u.Credentials, "user", u.Name)
	if err == nil {
		err = json.Unmarshal(plaintext, &a.credentials)
	}
	if err != nil {
		return a, fmt.Errorf("open the credentials of user %s: %w", u.Name, err)
	}
	return a, nil
}

// Dropped says what a restored user comes without.
type Dropped struct{ Password, Factors bool }

// dropOutdated also drops the password if only the factors have changed, so that it never opens the account alone.
func (a *account) dropOutdated(last fsm.CredentialIDs) (dropped Dropped) {
	saved := a.credentialIDs()
	if last == (fsm.CredentialIDs{}) || last == saved {
		return dropped
	}
	dropped = Dropped{Password: saved.Password != "", Factors: saved.Factors != last.Factors}
	if dropped.Password {
		a.Password = newHash()
	}
	if dropped.Factors {
		a.dropFactors()
	}
	return dropped
}

// credentialIDs leaves out what changes with each sign-in. Each password has a salt of its own.
func (a *account) credentialIDs() (ids fsm.CredentialIDs) {
	if a.Password != nil && a.Password.Key != nil {
		ids.Password = digest(string(a.Password.Salt))
	}
	parts := slices.Clone(a.Recovery)
	for method, f := range a.Enrolled {
		parts = append(parts, method+":"+f.Secret+f.Address)
		for _, passkey := range f.Passkeys {
			parts = append(parts, string(passkey.ID))
		}
	}
	slices.Sort(parts)
	ids.Factors = digest(fmt.Sprintf("%q", parts))
	return ids
}

// deletionOf returns the command that deletes a user, which credentials that do not open must not prevent.
func (s *Service) deletionOf(u fsm.User) fsm.DeleteUser {
	a, err := s.unseal(u)
	if err != nil {
		return fsm.DeleteUser{Name: u.Name}
	}
	return fsm.DeleteUser{Name: u.Name, Last: a.credentialIDs(), Revision: u.Revision}
}
