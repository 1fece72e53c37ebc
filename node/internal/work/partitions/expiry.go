package partitions

import (
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/display"
)

// Expiry returns that of a caller's session or token, or nil if it has none.
func Expiry(r fsm.Reader, c *pipeline.Caller, now time.Time) *client.CredentialExpiry {
	created, expires, ends := c.Token.CreatedAt, c.Token.Expires, c.Token.Expires
	if s, found := fsm.Sessions.Get(r, c.Session); found {
		created, expires, ends = s.CreatedAt, s.ExpiresAt(), s.CreatedAt+int64(s.Lifetime)
	}
	if ends == 0 {
		return nil
	}
	notice := min(time.Duration(ends-created)/7, 7*24*time.Hour)
	return &client.CredentialExpiry{At: display.Time(expires), Soon: display.Time(ends).Sub(now) < notice}
}
