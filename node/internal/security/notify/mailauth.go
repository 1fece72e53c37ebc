package notify

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/wneessen/go-mail/smtp"
)

// maxAuthTries is low because a server counts each one against a wrong password.
const maxAuthTries = 3

type mechanism struct {
	name string
	smtp.Auth
}

// mailAuth uses, on each connection, the best offered mechanism that it has not tried.
// Passwords travel only over TLS, so the best are those that work with every password
// store; servers often offer the others without being able to complete them.
type mailAuth struct {
	untried  []mechanism
	current  smtp.Auth
	accepted bool
}

func newMailAuth(username, password, host string) *mailAuth {
	return &mailAuth{untried: []mechanism{
		{"PLAIN", smtp.PlainAuth("", username, password, host, false)},
		{"LOGIN", smtp.LoginAuth(username, password, host, false)},
		{"SCRAM-SHA-256", smtp.ScramSHA256Auth(username, password)},
		{"SCRAM-SHA-1", smtp.ScramSHA1Auth(username, password)},
		{"CRAM-MD5", smtp.CRAMMD5Auth(username, password)},
		{"NTLM", smtp.NTLMAuth(username, password, "")},
	}}
}

// Start implements smtp.Auth.
func (a *mailAuth) Start(server *smtp.ServerInfo) (string, []byte, error) {
	if !server.TLS {
		return "", nil, errors.New("the connection is not encrypted")
	}
	a.untried = slices.DeleteFunc(a.untried, func(m mechanism) bool { return !slices.Contains(server.Auth, m.name) })
	if len(a.untried) == 0 {
		return "", nil, fmt.Errorf("the server accepts no password: it offers the mechanisms %.100q", server.Auth)
	}
	a.current, a.untried = a.untried[0].Auth, a.untried[1:]
	return a.current.Start(server)
}

// Next implements smtp.Auth.
func (a *mailAuth) Next(challenge []byte, more bool) ([]byte, error) {
	response, err := a.current.Next(challenge, more)
	a.accepted = err == nil && response == nil
	return response, err
}

func (a *mailAuth) refused() bool    { return a.current != nil && !a.accepted }
func (a *mailAuth) hasAnother() bool { return len(a.untried) > 0 }
func (a *mailAuth) reset()           { a.current = nil }

// mailAdvice explains the status codes with which Microsoft 365 refuses all passwords.
func mailAdvice(err error) string {
	if text := err.Error(); strings.Contains(text, "5.7.30 ") || strings.Contains(text, "5.7.139 ") {
		return "; Microsoft 365 is ending SMTP with passwords: use a connector or a relay, as docs/operate/alerts.md describes"
	}
	return ""
}
