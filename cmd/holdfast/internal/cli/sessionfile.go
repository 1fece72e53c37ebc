package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"holdfast/client"
)

var ErrNoCredential = errors.New("no API token")

// SessionFile is the path of a stored session.
type sessionFile string

// SessionFile names the file after the cluster's trust anchor, so a session works
// with any node's address and is never sent to another cluster. The system's roots
// vouch only for a name, so with them the addresses identify the cluster.
func (a *App) SessionFile(cfg client.Config) sessionFile {
	cluster := cmp.Or(cfg.CAPin, "certificate:"+string(cfg.CACert))
	if cfg.SystemRoots {
		cluster = "addresses:" + strings.Join(slices.Sorted(slices.Values(cfg.Addrs)), ",")
	}
	name := fmt.Sprintf("%.16x.json", sha256.Sum256([]byte(cluster)))
	return sessionFile(filepath.Join(filepath.Dir(a.ProfilesPath()), "sessions", name))
}

func (f sessionFile) Locked(ctx context.Context, do func() error) error {
	if err := os.MkdirAll(filepath.Dir(string(f)), 0o700); err != nil {
		return err
	}
	lock := flock.New(string(f) + ".lock")
	if _, err := lock.TryLockContext(ctx, 10*time.Millisecond); err != nil {
		return fmt.Errorf("lock %s: %w", f, err)
	}
	defer lock.Close()
	return do()
}

func (f sessionFile) load() (t client.SessionTokens, _ error) {
	b, err := ReadPrivate(string(f))
	if err == nil && (json.Unmarshal(b, &t) != nil || t.RefreshToken == "") {
		err = Exit(ExitRefused, fmt.Errorf("%s is damaged: run 'holdfast login'", f))
	}
	return t, err
}

func (f sessionFile) Save(t client.SessionTokens) error {
	b, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return WritePrivate(string(f), b)
}

// Swap stores tokens, and returns the session that they replace, if there was one.
func (f sessionFile) Swap(ctx context.Context, t client.SessionTokens) (earlier *client.Session, _ error) {
	var old client.SessionTokens
	err := f.Locked(ctx, func() error {
		old, _ = f.load() // a damaged file is replaced too
		return f.Save(t)
	})
	if err != nil || old.RefreshToken == "" {
		return nil, err
	}
	return client.NewSession(old, nil), nil
}

// update is a client.SessionStore.
func (f sessionFile) update(ctx context.Context, change func(*client.SessionTokens) error) error {
	return f.Locked(ctx, func() error {
		old, err := f.load()
		if err != nil {
			return err
		}
		t := old
		if err := change(&t); err != nil || t.AccessToken == old.AccessToken {
			return err
		}
		return f.Save(t)
	})
}

// WithSession gives a configuration the stored session as its credential.
func (a *App) WithSession(cfg client.Config) (client.Config, error) {
	f := a.SessionFile(cfg)
	if _, err := os.Stat(string(f)); a.ProfilesPath() == "" || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return cfg, Exit(ExitRefused, fmt.Errorf("%w for %s: set HOLDFAST_TOKEN, or pass --token-file or --profile NAME; to sign in as a user, run 'holdfast login'", ErrNoCredential, strings.Join(cfg.Addrs, ", ")))
	}
	cfg.Session = client.NewSession(client.SessionTokens{}, f.update) // loaded on first use
	if a.InTTY && a.ErrTTY {
		cfg.OnStepUp = a.StepUp
	}
	return cfg, nil
}

// AnonymousConfig returns the connection without a credential, and whether an
// API token is configured for it.
func (a *App) AnonymousConfig() (cfg client.Config, hasToken bool, err error) {
	if cfg, err = a.ClientConfig(); err != nil && !errors.Is(err, ErrNoCredential) {
		return cfg, false, err
	}
	if cfg.UnixSocket != "" {
		return cfg, false, Usagef("the local socket needs no sign-in: to be a user instead, pass --addr and --ca-pin, which 'holdfast cluster status' prints")
	}
	hasToken = cfg.Token != ""
	cfg.Token, cfg.Session = "", nil
	return cfg, hasToken, nil
}
