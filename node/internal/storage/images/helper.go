package images

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"

	"holdfast/internal/lazyregexp"
)

// This file runs Docker's credential helpers. Only a server's configuration can name one.

const (
	helperPrefix  = "docker-credential-"
	helperTimeout = 15 * time.Second // less than resolveTimeout
	// helperTTL lets the nodes that start an array share one call. Helpers have caches of their own.
	helperTTL = 10 * time.Second
)

var helperName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// CheckHelpers checks the names of credential helpers, by registry.
func CheckHelpers(helpers map[string]string) error {
	for registry, helper := range helpers {
		if err := checkRegistryName(registry); err != nil {
			return err
		}
		if !helperName.MatchString(helper) || strings.HasPrefix(helper, helperPrefix) {
			return fmt.Errorf("%.100q is not a helper's name: for the program %secr-login, write ecr-login", helper, helperPrefix)
		}
	}
	return nil
}

// HasHelper reports whether this server can log in to a registry.
func (s *Service) HasHelper(registry string) bool {
	return s.host.CredentialHelpers[registry] != ""
}

// helperError is a server's lack of a helper. It is shown to a task's owner.
type helperError struct{ text string }

func (e *helperError) Error() string { return e.text }

// HelperHasLogin reports whether a registry's helper gives credentials now.
func (s *Service) HelperHasLogin(registry string) bool {
	auth, _ := s.credentialsFromHelper(registry)
	return auth != authn.AuthConfig{}
}

// credentialsFromHelper returns empty credentials if the helper gives none, as Docker does: the
// image may be public. Helpers differ in how they say that nobody has logged in, so any failure counts.
func (s *Service) credentialsFromHelper(registry string) (authn.AuthConfig, error) {
	helper := s.host.CredentialHelpers[registry]
	if helper == "" {
		return authn.AuthConfig{}, &helperError{fmt.Sprintf("a server has no credential helper for %s: an admin must give every server the same credential_helpers", registry)}
	}
	lifetime := func(authn.AuthConfig) time.Duration { return helperTTL }
	return s.logins.get(registry, lifetime, func() (authn.AuthConfig, error) {
		ctx, cancel := context.WithTimeout(s.pulls.ctx, helperTimeout) // other callers share the result
		defer cancel()
		auth, err := runHelper(ctx, helperPrefix+helper, registry)
		if err != nil {
			s.host.Log.Warn("a credential helper gave no login, so images are pulled anonymously", "helper", helper, "registry", registry, "error", err)
		}
		return auth, nil
	})
}

// runHelper follows the protocol of github.com/docker/docker-credential-helpers.
func runHelper(ctx context.Context, program, registry string) (auth authn.AuthConfig, err error) {
	if registry == "docker.io" {
		registry = authn.DefaultAuthKey // the name under which docker login stores it
	}
	cmd := exec.CommandContext(ctx, program, "get")
	cmd.Stdin = strings.NewReader(registry)
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if exit, failed := errors.AsType[*exec.ExitError](err); failed {
		return auth, fmt.Errorf("%w: %.300s %.300s", err, out, exit.Stderr) // helpers print their errors to either
	} else if err != nil {
		return auth, err
	}
	var login struct{ Username, Secret string }
	if json.Unmarshal(out, &login) != nil || login.Secret == "" {
		return auth, errors.New("its output is not JSON with a Username and a Secret")
	}
	if login.Username == "<token>" {
		return authn.AuthConfig{IdentityToken: login.Secret}, nil
	}
	return authn.AuthConfig{Username: login.Username, Password: login.Secret}, nil
}
