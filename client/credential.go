package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// minKeepAlivePause keeps a very short token life from causing a stream of refreshes.
	minKeepAlivePause = 250 * time.Millisecond
	// keepAliveRetry follows a refresh that has failed despite its own retries.
	keepAliveRetry = 2 * time.Second
)

// errRefreshed makes the retrier repeat a request.
var errRefreshed = errors.New("the credential was refused and has been replaced: try again")

// open sends r with the client's credential. The session does not time out until the response's body is closed.
func (c *Client) open(ctx context.Context, addr string, r request) (*http.Response, error) {
	token, err := c.cfg.BearerToken(ctx)
	if err != nil {
		return nil, err
	}
	if c.cfg.Session == nil {
		return c.openWithRetry(ctx, addr, token, r)
	}
	alive, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { c.cfg.keepSessionAlive(alive) })
	stop := func() {
		cancel()
		running.Wait() // for a refresh to be stored
	}
	resp, err := c.openWithRetry(ctx, addr, token, r)
	if err != nil {
		stop()
		return nil, err
	}
	resp.Body = releasingBody{resp.Body, stop}
	return resp, nil
}

// openWithRetry sends r once more if its credential is refused and there is a newer one.
func (c *Client) openWithRetry(ctx context.Context, addr, token string, r request) (*http.Response, error) {
	resp, refusal := c.openAs(ctx, addr, token, r)
	if !IsUnauthenticated(refusal) || !r.mayRepeatAfter(refusal) {
		return resp, refusal
	}
	next, err := c.cfg.replacement(ctx, token, refusal)
	if err != nil {
		return nil, err
	}
	if body, ok := r.body.(*bytes.Reader); ok {
		r.body = io.NewSectionReader(body, 0, body.Size())
	} else if r.body != nil {
		return nil, errRefreshed
	}
	return c.openAs(ctx, addr, next, r)
}

// mayRepeatAfter reports whether a request that got 401 may be sent with another credential.
func (r request) mayRepeatAfter(refusal error) bool {
	if r.method == http.MethodGet {
		return true
	}
	if p, ok := errors.AsType[*Problem](refusal); ok && p.Reason == ReasonAccessEnded {
		return false // it may have had an effect
	}
	// These act on the session itself, and also refuse a wrong code or password with 401.
	return !strings.HasPrefix(r.path, "/v1/auth/") || HasCode(refusal, CodeTokenExpired)
}

// replacement returns the credential to use after a 401, or the refusal if there is no other.
func (c Config) replacement(ctx context.Context, rejected string, refusal error) (string, error) {
	if c.Session == nil {
		next := c.apiToken(ctx, rejected)
		if next == rejected {
			return "", refusal
		}
		return next, nil
	}
	if !HasCode(refusal, CodeTokenExpired) { // the session has ended, and only a new sign-in helps
		stored, err := c.Session.reload(ctx)
		if err != nil || stored == rejected {
			return "", refusal
		}
	}
	return c.bearer(ctx, rejected)
}

func (c Config) apiToken(ctx context.Context, rejected string) string {
	if c.Token == "" || c.CurrentToken == nil {
		return c.Token
	}
	return c.CurrentToken(ctx, rejected)
}

// keepSessionAlive refreshes the session until ctx ends. The cluster counts only refreshes
// as activity, so a request that lasts would otherwise end at the idle timeout.
func (c Config) keepSessionAlive(ctx context.Context) {
	c.OnRetry = nil // nobody waits for these calls
	for least := minKeepAlivePause; ; {
		tokens, err := c.Session.current(ctx)
		if err != nil {
			return
		}
		// The idle timeout can be as short as the access token's life, so this comes well before RefreshAt.
		select {
		case <-time.After(max(time.Until(tokens.RefreshAt)*2/3, least)):
		case <-ctx.Done():
			return
		}
		_, err = c.bearer(ctx, tokens.AccessToken)
		if IsUnauthenticated(err) {
			return
		}
		least = minKeepAlivePause
		if err != nil {
			least = keepAliveRetry
		}
	}
}
