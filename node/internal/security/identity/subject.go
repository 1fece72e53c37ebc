package identity

import (
	"cmp"
	"iter"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/sso"
)

// nameSuffix is what admit appends to the name from a provider.
var nameSuffix = lazyregexp.New(`\.[0-9a-f]{8}@[a-z0-9-]+$`)

func hintOf(id sso.Identity) string { return cmp.Or(nameHint().FindString(Normalize(id.Name)), "user") }

// accountOf finds the user of an external identity.
//
// A stored Entra account from before 0.3.0 is keyed by the sub claim of whichever
// client created it, and only a sign-in through that client can move it to the object ID.
// Until then its holder looks like a stranger through any other client, and a new account
// would shed their second factor or their ban. So no account is created while one of the
// same name awaits its move, nor through a secondary client while any protected one does.
// The name only ever refuses; it selects no account.
func accountOf(users iter.Seq[fsm.User], id sso.Identity) (found fsm.User, known bool, _ error) {
	var suspect bool
	for u := range users {
		switch {
		case u.Issuer != id.Issuer:
		case u.Subject == id.Subject, id.AppSubject != "" && u.Subject == id.AppSubject:
			if known {
				return u, false, pipeline.Errorf(client.CodeForbidden, "the accounts %s and %s are both yours: ask an admin to delete one", found.Name, u.Name)
			}
			found, known = u, true
		case id.AppSubject != "" && !strings.HasPrefix(u.Subject, sso.ObjectPrefix):
			suspect = suspect || nameSuffix().ReplaceAllString(u.Name, "") == hintOf(id) || id.OtherClient && (u.Disabled || len(u.Factors) > 0)
		}
	}
	if !known && suspect {
		return found, false, pipeline.Errorf(client.CodeForbidden, "you may already have an account from another client of this provider: "+
			"sign in once as you did before (a new user: with 'holdfast login' and a browser), or ask an admin to link older accounts with 'holdfast user update --object-id'")
	}
	return found, known, nil
}

// objectIDOf returns "" unless the user is an Entra account with an object ID.
func objectIDOf(u fsm.User) string {
	oid, ok := strings.CutPrefix(u.Subject, sso.ObjectPrefix)
	if !ok {
		return ""
	}
	return oid
}

// linkObjectID moves an Entra account to its object ID without a sign-in.
func (s *Service) linkObjectID(a *account, oid string) error {
	subject, ok := sso.ObjectSubject(oid)
	switch {
	case !ok:
		return invalid("invalid object ID %.50q: copy the GUID from the user's page in Entra", oid)
	case strings.HasPrefix(a.Subject, sso.ObjectPrefix) || !sso.IsTenantIssuer(a.Issuer):
		return invalid("%s is not an Entra account that lacks an object ID", a.Name)
	}
	a.Subject = subject
	return nil
}
