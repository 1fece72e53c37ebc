package client

import (
	"context"
	"time"
)

// refreshTimeout leaves time to retry a refresh whose response was lost, within
// the 15 seconds for which the cluster accepts a repeat.
const refreshTimeout = 5 * time.Second

// SessionTokens is what a client stores of a session.
type SessionTokens struct {
	AccessToken  string    `json:"access_token"`
	RefreshToken string    `json:"refresh_token"`
	RefreshAt    time.Time `json:"refresh_at"` // by the client's clock
}

// Tokens returns the tokens of a sign-in or refresh that has just completed.
func (r *LoginResult) Tokens() SessionTokens {
	// Round drops the monotonic clock, which stands still while a laptop sleeps.
	return SessionTokens{r.AccessToken, r.RefreshToken, time.Now().Round(0).Add(time.Duration(r.ExpiresIn) * time.Second * 9 / 10)}
}

// SessionStore shares a session between processes. Holding an exclusive lock, it
// loads the tokens, calls update, and saves them if update succeeds.
type SessionStore func(ctx context.Context, update func(*SessionTokens) error) error

// Session keeps a signed-in user's access token fresh; see Config.Session. All
// clients and goroutines that use one sign-in must share one Session or one store.
type Session struct {
	store  SessionStore
	lock   chan struct{}
	tokens SessionTokens
}

// NewSession returns a Session. With a nil store it lives only in memory.
func NewSession(tokens SessionTokens, store SessionStore) *Session {
	s := &Session{store: store, lock: make(chan struct{}, 1), tokens: tokens}
	if store == nil {
		s.store = func(_ context.Context, update func(*SessionTokens) error) error { return update(&s.tokens) }
	}
	return s
}

func (s *Session) acquire(ctx context.Context) error {
	select {
	case s.lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Session) release() { <-s.lock }

func (s *Session) current(ctx context.Context) (SessionTokens, error) {
	if err := s.acquire(ctx); err != nil {
		return SessionTokens{}, err
	}
	defer s.release()
	return s.tokens, nil
}

// reload takes the tokens from the store, where a new sign-in may have put others, and returns the access token.
func (s *Session) reload(ctx context.Context) (string, error) {
	if err := s.acquire(ctx); err != nil {
		return "", err
	}
	defer s.release()
	err := s.store(ctx, func(t *SessionTokens) error {
		s.tokens = *t
		return nil
	})
	return s.tokens.AccessToken, err
}

// BearerToken returns Token, or the current access token of Session.
func (c Config) BearerToken(ctx context.Context) (string, error) { return c.bearer(ctx, "") }

// bearer refreshes the session if that is due, or its access token is rejected.
func (c Config) bearer(ctx context.Context, rejected string) (string, error) {
	s := c.Session
	if s == nil {
		return c.apiToken(ctx, ""), nil
	}
	if err := s.acquire(ctx); err != nil {
		return "", err
	}
	defer s.release()
	usable := func(t *SessionTokens) bool { return t.AccessToken != rejected && time.Now().Before(t.RefreshAt) }
	if usable(&s.tokens) {
		return s.tokens.AccessToken, nil
	}
	err := s.store(ctx, func(t *SessionTokens) error {
		if !usable(t) {
			r, err := c.refresh(ctx, t.RefreshToken)
			if err != nil {
				return err
			}
			*t = r.Tokens()
		}
		s.tokens = *t
		return nil
	})
	if err != nil {
		return "", &permanentError{err} // the refresh has had its own retries
	}
	return s.tokens.AccessToken, nil
}

func (c Config) refresh(ctx context.Context, token string) (*LoginResult, error) {
	c.Session, c.Token, c.Timeout = nil, "", refreshTimeout
	anonymous, err := New(c)
	if err != nil {
		return nil, err
	}
	defer anonymous.Close()
	// Abandoning the response would lose the session, so cancellation is delayed.
	detached, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(refreshTimeout, cancel) })()
	return anonymous.Refresh(detached, token)
}

// unary is roundTrip, repeated once after Config.OnStepUp.
func (c *Client) unary(ctx context.Context, op string, r request, body []byte, out any, timeout time.Duration) error {
	err := c.roundTrip(ctx, op, r, body, out, timeout)
	if c.cfg.OnStepUp == nil || !HasCode(err, CodeStepUpRequired) {
		return err
	}
	if err := c.cfg.OnStepUp(ctx, c); err != nil {
		return err
	}
	return c.roundTrip(ctx, op, r, body, out, timeout)
}
