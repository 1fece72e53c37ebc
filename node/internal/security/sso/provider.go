package sso

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"holdfast/internal/lazyregexp"
)

// Provider is the configuration of an identity provider.
type Provider struct {
	Type               string   `json:"type"`
	Issuer             string   `json:"issuer,omitempty"`
	APIURL             string   `json:"api_url,omitempty"`
	ClientID           string   `json:"client_id"`
	ClientSecret       string   `json:"client_secret,omitempty"` // the name of a secret
	DeviceClientID     string   `json:"device_client_id,omitempty"`
	DeviceClientSecret string   `json:"device_client_secret,omitempty"`
	WebClientID        string   `json:"web_client_id,omitempty"` // for redirects that are not to loopback
	WebClientSecret    string   `json:"web_client_secret,omitempty"`
	Scopes             []string `json:"scopes,omitempty"` // added to the preset's
	GroupsClaim        string   `json:"groups_claim,omitempty"`
	Tenants            []string `json:"tenants,omitempty"`
	RedirectURLs       []string `json:"redirect_urls,omitempty"`
	Rules              []Rule   `json:"rules"`
}

// Rule gives a role to an identity that meets all the conditions that are set.
type Rule struct {
	Group  string `json:"group,omitempty"`
	Org    string `json:"org,omitempty"`
	Domain string `json:"domain,omitempty"`
	Guests bool   `json:"guests,omitempty"` // Org also admits the guests of an Entra tenant
	Role   string `json:"role"`
}

// admitsGuests holds for a rule with a group, because someone has put the guest there.
func (r Rule) admitsGuests() bool { return r.Guests || r.Group != "" }

const (
	generic   = "oidc"
	google    = "google"
	github    = "github"
	microsoft = "microsoft"
)

var presets = map[string]struct{ issuer, api, scopes, conditions string }{
	generic:   {"", "", "openid profile email", "group, domain"},
	google:    {"https://accounts.google.com", "", "openid profile email", "domain"},
	github:    {"https://github.com", "https://api.github.com", "read:org user:email", "group, org, domain"},
	microsoft: {"https://login.microsoftonline.com", "https://graph.microsoft.com", "openid profile User.Read", "group, org"},
}

var tenantID = lazyregexp.New(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

func (p Provider) issuer() string {
	if p.Type == generic {
		return p.Issuer // compared exactly, trailing slash included
	}
	return strings.TrimSuffix(cmp.Or(p.Issuer, presets[p.Type].issuer), "/")
}

func (p Provider) tenantIssuer(tenant string) string { return p.issuer() + "/" + tenant + "/v2.0" }

// trusts reports whether identities of an issuer belong to this provider.
func (p Provider) trusts(issuer string) bool {
	if p.Type == microsoft {
		return slices.ContainsFunc(p.Tenants, func(t string) bool { return issuer == p.tenantIssuer(t) })
	}
	return issuer == p.issuer()
}

func (p Provider) api() string {
	return strings.TrimSuffix(cmp.Or(p.APIURL, presets[p.Type].api), "/")
}

// Validate checks the configuration without contacting the provider.
func (p Provider) Validate() error {
	preset, ok := presets[p.Type]
	switch {
	case !ok:
		return errors.New("type must be oidc, google, github or microsoft")
	case p.ClientID == "":
		return errors.New("client_id is required")
	case p.WebClientSecret != "" && p.WebClientID == "":
		return errors.New("web_client_secret needs web_client_id")
	case p.issuer() == "":
		return errors.New("issuer is required")
	case preset.api != "" && p.issuer() != preset.issuer && p.APIURL == "":
		return errors.New("api_url is required with a custom issuer")
	case (p.Type == microsoft) != (len(p.Tenants) > 0), slices.ContainsFunc(p.Tenants, func(t string) bool { return !tenantID.MatchString(t) }):
		return errors.New("tenants must list lowercase tenant IDs for type microsoft, and be absent otherwise")
	case len(p.Rules) == 0:
		return errors.New("rules is empty, so nobody could sign in")
	}
	for i, r := range p.Rules {
		conditions := p.conditions(r)
		unsupported := slices.ContainsFunc(conditions, func(c string) bool {
			kind, _, _ := strings.Cut(c, ":")
			return !strings.Contains(preset.conditions, kind)
		})
		if r.Role == "" || r.Role == "node" || len(conditions) == 0 || unsupported {
			return fmt.Errorf("rule %d needs a user role and at least one condition; type %s supports %s", i+1, p.Type, preset.conditions)
		}
		if r.Guests && (p.Type != microsoft || r.Org == "") {
			return fmt.Errorf("rule %d: guests needs the type microsoft, and the inviting tenant in org", i+1)
		}
	}
	for _, u := range append([]string{p.issuer(), cmp.Or(p.api(), p.issuer())}, p.RedirectURLs...) {
		if err := CheckURL(u); err != nil {
			return err
		}
	}
	return nil
}

// membership names what an identity belongs to. Only OIDC groups are case-sensitive.
func (p Provider) membership(kind, name string) string {
	if kind != "group" || p.Type != generic {
		// ASCII only: Unicode folding would turn look-alikes into a trusted name.
		name = strings.Map(func(r rune) rune {
			if 'A' <= r && r <= 'Z' {
				r += 'a' - 'A'
			}
			return r
		}, name)
	}
	return kind + ":" + name
}

// GroupName returns a group's name as identities of this provider carry it.
func (p Provider) GroupName(name string) string {
	return strings.TrimPrefix(p.membership("group", name), "group:")
}

// clientFor returns the client ID and the name of its secret for a redirect URL,
// which is empty in the device flow. Google issues a client for each kind.
func (p Provider) clientFor(redirectURL string) (id, secret string) {
	switch u, err := url.Parse(redirectURL); {
	case redirectURL == "" && p.DeviceClientID != "":
		return p.DeviceClientID, p.DeviceClientSecret
	case redirectURL == "" && p.Type == microsoft: // its device flow is for public clients, and refuses a secret
		return p.ClientID, ""
	case redirectURL != "" && p.WebClientID != "" && err == nil && !loopbackHTTP(u):
		return p.WebClientID, p.WebClientSecret
	}
	return p.ClientID, p.ClientSecret
}

func (p Provider) conditions(r Rule) (all []string) {
	for _, c := range [...][2]string{{"group", r.Group}, {"org", r.Org}, {"domain", r.Domain}} {
		if c[1] != "" {
			all = append(all, p.membership(c[0], c[1]))
		}
	}
	return all
}

// Role returns the role of the first matching rule, or "" for no access.
func (p Provider) Role(issuer string, memberships []string) string {
	if !p.trusts(issuer) {
		return ""
	}
	isGuest := slices.Contains(memberships, guestMembership)
	for _, r := range p.Rules {
		if isGuest && !r.admitsGuests() {
			continue
		}
		if all := p.conditions(r); len(all) > 0 && !slices.ContainsFunc(all, func(c string) bool { return !slices.Contains(memberships, c) }) {
			return r.Role
		}
	}
	return ""
}

// AllowsRedirect accepts the configured URLs, and loopback ones (RFC 8252).
func (p Provider) AllowsRedirect(redirect string) bool {
	u, err := url.Parse(redirect)
	return slices.Contains(p.RedirectURLs, redirect) || err == nil && loopbackHTTP(u)
}

func loopbackHTTP(u *url.URL) bool {
	return u.Scheme == "http" && u.User == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}

// CheckURL refuses a URL over which credentials would cross a network unencrypted.
func CheckURL(text string) error {
	if u, err := url.Parse(text); err == nil && (u.Scheme == "https" && u.Host != "" && u.User == nil || loopbackHTTP(u)) {
		return nil
	}
	return fmt.Errorf("invalid URL %.100q: use https, or http on loopback", text)
}
