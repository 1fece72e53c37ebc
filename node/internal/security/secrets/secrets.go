package secrets

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/security/keyring"
)

// SystemPrefix starts the names of the cluster's own credentials, such as an SMTP
// password. Only admins may change them, and no task may use them.
const SystemPrefix = "system."

const (
	flushDelay     = time.Second // the use counts that a crash can lose
	usesPerCommand = 1000
)

// MaxAge is the age at which a value is flagged.
var MaxAge = settings.Define("secrets.max_age", "Age at which a secret is flagged as overdue for replacement.",
	client.Duration(30*24*time.Hour), settings.DurationBetween(time.Second, 3650*24*time.Hour))

// ErrNotFound means that a secret does not exist.
var ErrNotFound = errors.New("secret does not exist")

// Service reads secrets on a server.
type Service struct {
	// Guard, which another feature's constructor sets, can refuse a task the values that its secrets have in a view.
	Guard func(context.Context, fsm.View, *attempt.Task) error

	host *feature.Host
	wake chan struct{}

	mu   sync.Mutex
	uses map[string]uint64 // not yet committed, by fsm.SecretKey
}

// Feature is the secret service.
var Feature = feature.Define(func(h *feature.Host) (*Service, error) {
	s := &Service{host: h, wake: make(chan struct{}, 1), uses: map[string]uint64{}}
	h.Go(s.flushLoop)
	return s, nil
})

func aad(namespace, name string, version uint32) []string {
	return []string{"secret", fsm.SecretKey(namespace, name), fmt.Sprint(version)}
}

// NextVersion encrypts a value as the next version of a secret.
func NextVersion(r fsm.Reader, key fsm.Key, namespace, name string, value []byte) (fsm.SecretWrite, error) {
	secret, _ := fsm.Secrets.Get(r, fsm.SecretKey(namespace, name))
	version := secret.Current().Version + 1
	sealed, err := keyring.Seal(key, value, aad(namespace, name, version)...)
	return fsm.SecretWrite{Name: name, Version: version, Value: sealed}, err
}

// Open decrypts one version of a secret.
func Open(r fsm.Reader, secret fsm.StoredSecret, v fsm.SecretVersion) ([]byte, error) {
	value, err := keyring.Open(r, v.Value, aad(secret.Namespace, secret.Name, v.Version)...)
	if err != nil {
		return nil, fmt.Errorf("open version %d of secret %q: %w", v.Version, secret.Name, err)
	}
	return value, nil
}

// Value returns a secret's current value from this node's replica and counts a
// use. It does no authorization.
func (s *Service) Value(namespace, name string) ([]byte, error) {
	view, key := s.host.State.View(), fsm.SecretKey(namespace, name)
	secret, ok := fsm.Secrets.Get(view, key)
	if !ok {
		return nil, fmt.Errorf("%w: %s", ErrNotFound, key)
	}
	if err := CheckReadable(secret); err != nil {
		return nil, err
	}
	s.CountUse(secret)
	return Open(view, secret, secret.Current())
}

// CountUse adds one to a secret's use count, in the background.
func (s *Service) CountUse(secret fsm.StoredSecret) {
	s.mu.Lock()
	s.uses[fsm.Secrets.Key(secret)]++
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *Service) flushLoop(ctx context.Context) {
	for {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(flushDelay):
			s.flush(ctx)
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) flush(ctx context.Context) {
	var uses []fsm.SecretUse
	s.mu.Lock()
	for key, count := range s.uses {
		uses = append(uses, fsm.SecretUse{Key: key, Count: count})
	}
	clear(s.uses)
	s.mu.Unlock()
	for batch := range slices.Chunk(uses, usesPerCommand) {
		_, err := s.host.Propose(ctx, "node:"+s.host.NodeID, fsm.CmdRecordSecretUses, fsm.RecordSecretUses{Uses: batch})
		if err != nil && ctx.Err() == nil {
			s.host.Log.Warn("secret use counts may not have been recorded", "error", err)
		}
	}
}
