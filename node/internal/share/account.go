package share

import (
	"context"
	"sync"
	"time"
)

// Account collects the claims of one request, which end together. It is safe for concurrent use.
type Account struct {
	pool      *Pool
	namespace string

	mu       sync.Mutex
	releases []func()
	closed   bool
}

// NewAccount returns an empty account, which the caller must close.
func (p *Pool) NewAccount(namespace string) *Account { return &Account{pool: p, namespace: namespace} }

// Take is Pool.Take for a brief claim.
func (a *Account) Take(ctx context.Context, amount int64, wait time.Duration) error {
	return a.keep(a.pool.Take(ctx, Claim{Namespace: a.namespace, Amount: amount}, wait))
}

// Grow is Pool.TryTake for a lasting claim. It does not wait, since requests that hold
// some and want more could wait for each other. A nil Account has no bound.
func (a *Account) Grow(amount int64) error {
	if a == nil {
		return nil
	}
	return a.keep(a.pool.TryTake(Claim{Namespace: a.namespace, Amount: amount, Lasting: true}))
}

func (a *Account) keep(release func(), err error) error {
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		release()
		return nil
	}
	a.releases = append(a.releases, release)
	return nil
}

// Close releases the claims.
func (a *Account) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	for _, release := range a.releases {
		release()
	}
}

type accountKey struct{}

// WithAccount returns a context whose holders charge their buffers to an account.
func WithAccount(ctx context.Context, a *Account) context.Context {
	return context.WithValue(ctx, accountKey{}, a)
}

// AccountOf returns the account of WithAccount, or nil.
func AccountOf(ctx context.Context) *Account {
	a, _ := ctx.Value(accountKey{}).(*Account)
	return a
}

// FreeBytes is what a buffer may hold without being charged: the number of requests is bounded.
const FreeBytes = 16 << 10

// Buffer charges an account for a buffer that grows.
type Buffer struct {
	Account *Account
	Copies  int // how often its content is in memory; 0 means once

	charged int
}

// Fit returns how many of the wanted bytes the buffer may hold, and if that is less, why.
func (b *Buffer) Fit(bytes int) (int, error) {
	b.charged = max(b.charged, FreeBytes)
	for b.charged < bytes {
		if err := b.Account.Grow(int64(b.charged * max(b.Copies, 1))); err != nil {
			return b.charged, err
		}
		b.charged *= 2
	}
	return bytes, nil
}
