package identity

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/security/sso"
)

var (
	providers = settings.Define("login.providers", "OAuth 2.0 and OpenID Connect providers, by name.", map[string]sso.Provider{}, validateProviders)

	providerName = lazyregexp.New(`^[a-z][a-z0-9-]{0,31}$`)
	nameHint     = lazyregexp.New(`^[a-z0-9][a-z0-9._-]{0,39}`)
)

func validateProviders(all map[string]sso.Provider) error {
	for name, p := range all {
		if !providerName.MatchString(name) {
			return fmt.Errorf("invalid provider name %.40q: use up to 32 lowercase letters, digits and hyphens", name)
		}
		if err := cmp.Or(p.Validate(), checkSecretName("client_secret", p.ClientSecret), checkSecretName("device_client_secret", p.DeviceClientSecret),
			checkSecretName("web_client_secret", p.WebClientSecret)); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// Providers lists the configured providers.
func (s *Service) Providers() client.ProviderList {
	all, list := providers.Get(s.host.State), []client.Provider{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, client.Provider{Name: name, Type: all[name].Type})
	}
	return client.ProviderList{Providers: list, PasskeyOrigins: passkeyOrigins.Get(s.host.State)}
}

// flow is a sign-in in progress. The client holds it, encrypted, so any node can
// finish it and an anonymous request writes nothing to the log.
type flow struct {
	sso.Flow
	Provider string `json:"provider"`
	Expires  int64  `json:"expires"`
}

// StartOAuth starts a sign-in through a provider.
func (s *Service) StartOAuth(ctx context.Context, _ *pipeline.Caller, req client.OAuthStart) (out client.OAuthFlow, _ error) {
	if err := s.host.Barrier(ctx); err != nil {
		return out, err
	}
	p, ok := providers.Get(s.host.State)[req.Provider]
	if !ok {
		return out, pipeline.Errorf(client.CodeNotFound, "provider %.40q is not configured", req.Provider)
	}
	if req.RedirectURL != "" && !p.AllowsRedirect(req.RedirectURL) {
		return out, invalid("redirect_url must be a loopback URL or one of the provider's redirect_urls")
	}
	started, out, err := s.sso.Start(ctx, p, req.RedirectURL)
	if err != nil {
		return out, s.providerError(req.Provider, err)
	}
	sealed, err := s.seal(ctx, flow{started, req.Provider, s.host.SealedTime() + int64(challengeTTL)}, "oauth flow")
	out.Flow, out.ExpiresIn = sealed.KeyID+"."+base64.RawURLEncoding.EncodeToString(sealed.Data), int(challengeTTL.Seconds())
	return out, err
}

// FinishOAuth returns tokens, an MFA challenge, or that a device flow is pending.
func (s *Service) FinishOAuth(ctx context.Context, c *pipeline.Caller, req client.OAuthFinish) (none client.LoginResult, _ error) {
	if err := s.host.Barrier(ctx); err != nil {
		return none, err
	}
	var f flow
	keyID, encoded, _ := strings.Cut(req.Flow, ".")
	data, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil || s.open(fsm.Sealed{KeyID: keyID, Data: data}, &f, "oauth flow") != nil || s.host.SealedTime() >= f.Expires {
		return none, errBadChallenge
	}
	p, ok := providers.Get(s.host.State)[f.Provider]
	if !ok {
		return none, errBadChallenge
	}
	id, err := s.sso.Finish(ctx, p, f.Flow, req)
	if pending, ok := errors.AsType[sso.Pending](err); ok {
		return client.LoginResult{Pending: string(pending)}, nil
	}
	var u fsm.User
	if err != nil {
		err = s.providerError(f.Provider, err)
	} else {
		u, err = s.admit(ctx, f.Provider, p, id)
	}
	if err != nil {
		s.reportFailure(c, u.Name, err.Error(), fsm.NotLocked)
		return none, err
	}
	return s.afterFirstFactor(ctx, c, u, "oauth:"+f.Provider)
}

func (s *Service) providerError(name string, err error) error {
	if refusal, ok := errors.AsType[sso.Refusal](err); ok {
		return unauthenticated("sign-in through %s failed: %.300s", name, refusal)
	}
	return s.unavailable("provider "+name, err)
}

// GroupSubject returns a binding's subject group:PROVIDER:NAME as it must be spelled to
// match. Only the groups of plain OpenID Connect providers are case-sensitive.
func GroupSubject(r fsm.Reader, subject string) string {
	parts := strings.SplitN(subject, ":", 3)
	if len(parts) < 3 || Normalize(parts[0]) != "group" {
		return subject
	}
	provider, name := Normalize(parts[1]), parts[2]
	if p, ok := providers.Get(r)[provider]; ok {
		name = p.GroupName(name)
	}
	return "group:" + provider + ":" + name
}

// admit creates or updates the user of an external identity.
func (s *Service) admit(ctx context.Context, provider string, p sso.Provider, id sso.Identity) (u fsm.User, err error) {
	allowed := p.Role(id.Issuer, id.Memberships) != ""
	describe := func(a *account) error {
		if !allowed {
			a.signOut()
		}
		a.Provider, a.Subject, a.Memberships, a.Groups = provider, id.Subject, id.Memberships, nil
		for _, group := range id.Groups() {
			a.Groups = append(a.Groups, provider+":"+group)
		}
		return nil
	}
	u, known, err := accountOf(fsm.Users.Scan(s.host.State, "", ""), id)
	switch {
	case err != nil:
	case known && (allowed || u.Provider == provider): // a refusal by one entry says nothing about another's rules
		u, err = s.updateMemberships(ctx, u, provider, id, describe)
	case !known && s.isRefused(id):
		err = pipeline.Errorf(client.CodeForbidden, "an admin has deleted the account of %.100q: ask one to admit you again with 'holdfast user admit'", cmp.Or(id.Name, id.Subject))
	case !known && allowed:
		// People choose their names at the provider; the digest keeps them from
		// choosing one that has role bindings or owns tasks here.
		name := fmt.Sprintf("%s.%.8s@%s", hintOf(id), digest(id.Issuer+"\x00"+id.Subject), provider)
		a := &account{User: fsm.User{Name: name, Issuer: id.Issuer}}
		err = cmp.Or(describe(a), s.save(ctx, a))
		u = a.User
	}
	switch {
	case err != nil:
		return u, err
	case !allowed && id.IsGuest():
		return u, pipeline.Errorf(client.CodeForbidden, "%.100q is a guest of the tenant, and no rule of provider %s admits that guest: "+
			"ask an admin for a rule with your group, or with 'guests: true'", cmp.Or(id.Name, id.Subject), provider)
	case !allowed:
		return u, pipeline.Errorf(client.CodeForbidden, "no rule of provider %s gives %.100q a role: ask an admin for access", provider, cmp.Or(id.Name, id.Subject))
	case u.Disabled:
		return u, pipeline.Errorf(client.CodeForbidden, "user %s is disabled", u.Name)
	}
	return u, nil
}

// updateMemberships stores what a provider says of a known user, which may change their roles.
func (s *Service) updateMemberships(ctx context.Context, old fsm.User, provider string, id sso.Identity, describe func(*account) error) (fsm.User, error) {
	if old.Provider == provider && slices.Equal(old.Memberships, id.Memberships) {
		return s.update(ctx, old.Name, describe)
	}
	u := old
	_, err := s.ChangeRights(ctx, RightsChange{Caller: &pipeline.Caller{}}, func() (err error) {
		u, err = s.update(ctx, old.Name, describe)
		return err
	})
	return u, err
}

// isRefused also knows an Entra account that was still keyed by its client's subject; see accountOf.
func (s *Service) isRefused(id sso.Identity) bool {
	_, bySubject := fsm.FindRefusedIdentity(s.host.State, id.Issuer, id.Subject)
	_, byAppSubject := fsm.FindRefusedIdentity(s.host.State, id.Issuer, id.AppSubject)
	return bySubject || byAppSubject
}
