package clustercmd

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/textfile"
)

// repinProfiles moves the profiles that trust only the old CA, and their sessions,
// to the new pin. Both pins work until the old CA is retired, so it comes before that.
func repinProfiles(ctx context.Context, a *cli.App, old, next client.CA) error {
	p, err := a.LoadProfiles()
	if err != nil {
		return err
	}
	var moved []string
	for _, name := range slices.Sorted(maps.Keys(p.Profiles)) {
		c := p.Profiles[name]
		var certs []byte
		if c.CACert != "" {
			certs, _ = textfile.ReadFile(c.CACert, textfile.MaxSize) // an unreadable one matches no CA
		}
		has := func(ca client.CA) bool {
			return bytes.Contains(bytes.Join(bytes.Fields(certs), nil), []byte(strings.Join(strings.Fields(ca.Certificate), "")))
		}
		if !strings.EqualFold(c.CAPin, old.Pin) && (!has(old) || has(next)) {
			continue
		}
		if err := moveSession(ctx, a, client.Config{CAPin: c.CAPin, CACert: certs}, next.Pin); err != nil {
			return err
		}
		c.CAPin, c.CACert = next.Pin, ""
		p.Profiles[name], moved = c, append(moved, name)
	}
	if len(moved) == 0 {
		return nil
	}
	if err := a.SaveProfiles(p); err != nil {
		return err
	}
	a.Note("These profiles now pin the new CA: %s", cli.Clean(strings.Join(moved, ", ")))
	return nil
}

// moveSession files the session of a connection, if there is one, under a new pin.
func moveSession(ctx context.Context, a *cli.App, old client.Config, pin string) error {
	from, to := a.SessionFile(old), a.SessionFile(client.Config{CAPin: pin})
	if _, err := os.Stat(string(from)); err != nil || a.ProfilesPath() == "" {
		return nil
	}
	return from.Locked(ctx, func() error { return os.Rename(string(from), string(to)) })
}

// connectWithNextCA moves the profiles to the next CA, and returns a client that
// works whether or not the current one has been retired.
func connectWithNextCA(ctx context.Context, a *cli.App, s *client.CAStatus) (*client.Client, error) {
	cfg, err := a.ClientConfig()
	if err == nil {
		err = repinProfiles(ctx, a, s.Current, *s.Next)
	}
	if err == nil && cfg.UnixSocket == "" && !cfg.SystemRoots {
		old := cfg
		cfg.CAPin, cfg.CACert = s.Next.Pin, nil
		if _, gone := os.Stat(string(a.SessionFile(old))); cfg.Session != nil && gone != nil { // it moved with a profile
			cfg, err = a.WithSession(cfg)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the old CA was not retired, because your profiles could not be moved to the new one: %w", err)
	}
	return client.New(cfg)
}
