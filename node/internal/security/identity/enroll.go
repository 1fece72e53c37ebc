package identity

import (
	"context"
	"maps"
	"net/mail"
	"slices"
	"strings"
	"time"

	"github.com/go-webauthn/webauthn/webauthn"
	"github.com/pquerna/otp/totp"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
)

const (
	recoveryCodes = 10
	// firstFactorWindow is how soon after sign-in a first factor must be enrolled,
	// so that a stolen session cannot add the thief's.
	firstFactorWindow = 15 * time.Minute
)

var (
	phoneNumber = lazyregexp.New(`^\+[1-9][0-9]{6,14}$`)
	errNoFactor = invalid("you have no second factor: run 'holdfast mfa enroll totp'")
)

// enrollment is a factor that awaits its first code.
type enrollment struct {
	Method  string `json:"method"`
	Factor  factor `json:"factor"`
	Sent    string `json:"sent,omitempty"`
	Session string `json:"session"`
	Expires int64  `json:"expires"`

	Registration *webauthn.SessionData `json:"registration,omitempty"`
}

// Enroll starts to add or replace one of the caller's factors.
func (s *Service) Enroll(ctx context.Context, c *pipeline.Caller, req client.MFAEnrollRequest) (out client.MFAEnrollment, _ error) {
	u, err := s.Self(c)
	if err != nil {
		return out, err
	}
	code := randomDigits()
	e := &enrollment{req.Method, factor{Address: req.Address}, codeDigest(req.Method, code), c.Session, s.host.SealedTime() + int64(challengeTTL), nil}
	switch req.Method {
	case client.MFATOTP:
		key, err := totp.Generate(totp.GenerateOpts{Issuer: "holdfast", AccountName: u.Name})
		if err != nil {
			return out, err
		}
		out = client.MFAEnrollment{Secret: key.Secret(), URL: key.URL()}
		e.Factor, e.Sent = factor{Secret: out.Secret}, ""
		if out.QRCode, err = qrModules(out.URL); err != nil {
			return out, err
		}
	case client.MFAPasskey:
		e.Sent = ""
	case client.MFAEmail:
		if parsed, err := mail.ParseAddress(req.Address); err != nil || parsed.Address != req.Address || len(req.Address) > 254 {
			return out, invalid("invalid e-mail address %.100q: use the form name@example.com", req.Address)
		}
	case client.MFASMS:
		if e.Factor.Address = normalizeCode(req.Address); !phoneNumber.MatchString(e.Factor.Address) {
			return out, invalid("invalid phone number %.100q: use the international form, such as +12025550123", req.Address)
		}
	default:
		return out, invalid("unknown method %.20q: use totp, passkey, email or sms", req.Method)
	}
	message := sentMessage{At: s.host.SealedTime(), Method: req.Method, Unconfirmed: true}
	if e.Sent != "" {
		if err := s.limitSignedIn(ctx, u.Name); err != nil {
			return out, err
		}
	}
	err = s.updateSelf(ctx, c, func(a *account) error {
		if session, _ := fsm.Sessions.Get(s.host.State, c.Session); len(a.Factors) == 0 && s.now()-session.CreatedAt > int64(firstFactorWindow) {
			return unauthenticated("enrolling a first factor needs a recent sign-in: sign in again")
		}
		if e.Method == client.MFAPasskey {
			if out.Options, err = s.startPasskey(a, e); err != nil {
				return err
			}
		}
		a.Enrollment = e
		if err := s.RequireStepUp(c); err != nil || e.Sent == "" {
			return err
		}
		return a.countMessage(message, e.Factor.Address, codeLimitsSetting.Get(s.host.State))
	})
	if err != nil || e.Sent == "" {
		return out, err
	}
	return out, s.deliverCounted(ctx, u.Name, message, e.Factor.Address, code)
}

// Confirm completes an enrollment and ends the caller's other sessions.
func (s *Service) Confirm(ctx context.Context, c *pipeline.Caller, req client.MFACode) (out client.RecoveryCodes, _ error) {
	err := s.updateSelf(ctx, c, func(a *account) error {
		e := a.Enrollment
		if e == nil || e.Method != req.Method || e.Session != c.Session || s.host.SealedTime() >= e.Expires {
			return invalid("no enrollment of %.20q is in progress: run 'holdfast mfa enroll' again", req.Method)
		}
		if err := s.limitSignedIn(ctx, a.Name); err != nil {
			return err
		}
		if e.Registration != nil {
			if err := s.confirmPasskey(a, e, req.Code); err != nil {
				return err
			}
		} else if !e.Factor.useTOTP(req.Code, s.host.Now()) && !equal(codeDigest(req.Method, req.Code), e.Sent) {
			return errBadCode
		}
		if len(a.Factors) == 0 {
			out = a.newRecoveryCodes()
		}
		a.Enrolled[e.Method] = e.Factor
		a.listFactors()
		a.effects.StepUp = strong(e.Method)
		a.signOut()
		return nil
	})
	return out, err
}

func (a *account) listFactors() { a.Factors = slices.Sorted(maps.Keys(a.Enrolled)) }

// newRecoveryCodes makes codes of 120 bits, which need no slow hash.
func (a *account) newRecoveryCodes() (out client.RecoveryCodes) {
	a.Recovery = nil
	for range recoveryCodes {
		r := randomText()
		code := strings.Join([]string{r[:6], r[6:12], r[12:18], r[18:24]}, "-")
		out.Codes, a.Recovery = append(out.Codes, code), append(a.Recovery, codeDigest(client.MFARecovery, code))
	}
	return out
}

// NewRecoveryCodes replaces the caller's recovery codes.
func (s *Service) NewRecoveryCodes(ctx context.Context, c *pipeline.Caller) (out client.RecoveryCodes, _ error) {
	err := s.updateSelf(ctx, c, func(a *account) error {
		if len(a.Factors) == 0 {
			return errNoFactor
		}
		out = a.newRecoveryCodes()
		return s.RequireStepUp(c)
	})
	return out, err
}

// RemoveFactor removes one of the caller's factors and ends their other sessions.
func (s *Service) RemoveFactor(ctx context.Context, c *pipeline.Caller, method string) error {
	return s.updateSelf(ctx, c, func(a *account) error {
		if !slices.Contains(a.Factors, method) {
			return pipeline.Errorf(client.CodeNotFound, "you have not enrolled %.20q", method)
		}
		delete(a.Enrolled, method)
		if a.listFactors(); len(a.Factors) == 0 {
			if s.needsMFA(c, a.User) {
				return invalid("your role or account requires a second factor: enroll another one first")
			}
			a.Recovery = nil
		}
		a.signOut()
		return s.RequireStepUp(c)
	})
}
