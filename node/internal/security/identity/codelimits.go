package identity

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/settings"
)

// codeLimits bound what one user can make the cluster send, and pay for.
type codeLimits struct {
	PerDay            int      `json:"per_day"`
	UnconfirmedPerDay int      `json:"unconfirmed_per_day"` // to addresses that are being enrolled
	SMSPrefixes       []string `json:"sms_prefixes"`        // empty allows all
}

var (
	numberPrefix = lazyregexp.New(`^\+[1-9][0-9]{0,13}$`)

	codeLimitsSetting = settings.Define("mfa.code_limits",
		"Codes sent by SMS, and by e-mail, per user in 24 hours: per_day, unconfirmed_per_day (for enrolling), and the allowed sms_prefixes.",
		codeLimits{PerDay: 20, UnconfirmedPerDay: 3}, func(l codeLimits) error {
			for _, prefix := range l.SMSPrefixes {
				if !numberPrefix.MatchString(prefix) {
					return fmt.Errorf(`sms_prefixes: %.20q is not the start of a phone number, such as "+44"`, prefix)
				}
			}
			return cmp.Or(settings.Between(1, 200)(l.PerDay), settings.Between(1, 200)(l.UnconfirmedPerDay))
		})
)

// sentMessage is a code that was sent within the last day.
type sentMessage struct {
	At          int64  `json:"at"`
	Method      string `json:"method"`
	Unconfirmed bool   `json:"unconfirmed,omitempty"`
}

// countMessage records a message that is about to be sent, or refuses it. The refusal is
// not rate_limited, for which clients would wait and retry.
func (a *account) countMessage(m sentMessage, address string, l codeLimits) error {
	if m.Method == client.MFASMS && len(l.SMSPrefixes) > 0 && !slices.ContainsFunc(l.SMSPrefixes, func(p string) bool { return strings.HasPrefix(address, p) }) {
		return pipeline.Errorf(client.CodeForbidden, "codes are sent only to numbers that start with %s: use another method", strings.Join(l.SMSPrefixes, ", "))
	}
	a.Sent = slices.DeleteFunc(a.Sent, func(old sentMessage) bool { return m.At-old.At >= int64(day) })
	alike, limit := 0, l.PerDay
	if m.Unconfirmed {
		limit = l.UnconfirmedPerDay
	}
	for _, old := range a.Sent {
		if old.Method == m.Method && old.Unconfirmed == m.Unconfirmed {
			alike++
		}
	}
	if alike >= limit {
		return pipeline.Errorf(client.CodeForbidden, "%d codes were sent by %s in 24 hours, which is the limit: use another method, or ask an admin to run 'holdfast user unlock'", alike, m.Method)
	}
	a.Sent = append(a.Sent, m)
	return nil
}

// deliverCounted sends a counted message, and takes it off the count if that fails. A
// client that hangs up cannot cause such a failure.
func (s *Service) deliverCounted(ctx context.Context, name string, m sentMessage, address, code string) error {
	ctx = context.WithoutCancel(ctx)
	err := s.deliver(ctx, m.Method, address, code)
	if err != nil {
		ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
		_, _ = s.update(ctx, name, func(a *account) error { // on failure it stays counted
			a.Sent = slices.DeleteFunc(a.Sent, func(old sentMessage) bool { return old == m })
			return nil
		})
	}
	return err
}
