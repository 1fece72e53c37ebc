// Package identity signs users in: passwords, second factors and sessions.
//
// Invariants:
//   - An access token names a session and grants nothing by itself. The session,
//     the user and their roles are read from the state on every request.
//   - A user's secrets and open challenges are one encrypted record, changed by
//     compare-and-swap (Service.update), so a code works once across all nodes.
//   - Enrolling a factor ends the user's other sessions. Every session of a user
//     with a factor has therefore passed MFA.
//   - An unknown, disabled or locked user costs the same work and gets the same
//     response as a wrong password.
//   - Nothing that an anonymous caller or another tenant's admin does takes anything
//     from a user who is signed in.
//   - A personal token has no roles of its own, and cannot change its user's account.
//   - A key is suspended when its issuer loses access, or a right that it gives. Every
//     change of somebody's roles therefore goes through Service.ChangeRights.
//
// The only goroutine is the leader's hourly sweep. Service.mu is a leaf lock.
//
// # Keys
//
// Only a cluster-wide admin can rotate a key that such an admin created.
//
// A namespace's admin can renew only the keys that they may rotate, and no further than their own
// token lasts. Personal tokens and join tokens are replaced instead.
//
// A call never suspends the key that makes it, nor that key's own keys.
//
// --transfer-keys leaves the keys that an earlier revocation or rotation has suspended.
//
// A rotation without an overlap is the response to a leak, so it suspends keys even for the first
// admin token, and when a token rotates itself.
//
// # Second factors
//
// Every code works once: TOTP allows 30 seconds of clock skew, and an e-mail or SMS code lasts 10
// minutes.
//
// The setting mfa.required_roles lists the roles that need a second factor. A user who holds such a
// role for the whole cluster, and has no second factor yet, can only enroll one or change their
// password. A user who holds it in one namespace loses only that role's rights until they enroll,
// so a namespace's admin cannot lock anyone out by granting it.
//
// A user has at most 256 sessions.
//
// # Passwords
//
// User names are case-insensitive. A password may not be a repetition or a keyboard pattern, and is
// hashed with argon2id (19 MiB, two passes). An unknown, disabled or locked account gets the same
// response as a wrong password, and a lockout ends no session.
package identity
