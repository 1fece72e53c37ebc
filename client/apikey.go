package client

import (
	"context"
	"net/http"
	"net/url"
)

// TokenRestrictions narrow what a token's roles allow. Zero fields do not.
type TokenRestrictions struct {
	Scopes        []string `json:"scopes,omitempty" maxItems:"512" doc:"The only allowed actions: names, groups such as tasks:read, or patterns such as submit-*"`
	Addresses     []string `json:"addresses,omitempty" maxItems:"64" doc:"The only allowed client addresses or CIDR ranges"`
	RatePerMinute int      `json:"rate_per_minute,omitempty" minimum:"0" doc:"Requests per minute across the cluster"`
}

// TokenRotation asks for a new secret.
type TokenRotation struct {
	Overlap *Duration `json:"overlap,omitempty" doc:"How long the old secret keeps working; default 1h, at most 7 days. With 0s, the keys that the token has issued are suspended"`
}

// RotateToken gives a token a new secret, which only the response contains. The
// ID "self" means the client's own token; make a new client with the new secret.
func (c *Client) RotateToken(ctx context.Context, id string, req TokenRotation, opts ...CallOption) (*NewToken, error) {
	return mutateAs[NewToken](ctx, c, "rotate token "+id, http.MethodPost, "/v1/tokens/"+url.PathEscape(id)+"/rotate", req, opts)
}

// TokenRenewal asks for a later expiry.
type TokenRenewal struct {
	TTL Duration `json:"ttl" doc:"How long the token is valid from now on"`
}

// RenewToken moves an API token's expiry, which may have passed. It keeps its ID and secret.
func (c *Client) RenewToken(ctx context.Context, id string, req TokenRenewal, opts ...CallOption) (*Token, error) {
	return mutateAs[Token](ctx, c, "renew token "+id, http.MethodPost, "/v1/tokens/"+url.PathEscape(id)+"/renew", req, opts)
}

// PersonalTokenRequest asks for a token that acts as the signed-in user.
type PersonalTokenRequest struct {
	Name         string             `json:"name,omitempty" maxLength:"128"`
	TTL          Duration           `json:"ttl,omitempty" doc:"Default 90 days, at most 366"`
	Namespace    string             `json:"namespace,omitempty" maxLength:"63" doc:"Confine the token; default: the namespace that the request names, if any"`
	Restrictions *TokenRestrictions `json:"restrictions,omitempty"`
}

// CreatePersonalToken creates a token that has the caller's roles at any time, owns
// what they own, and ends with their account. Only the response contains its secret.
func (c *Client) CreatePersonalToken(ctx context.Context, req PersonalTokenRequest) (*NewToken, error) {
	return mutateAs[NewToken](ctx, c, "create a personal token", http.MethodPost, "/v1/auth/tokens", req, nil)
}

// PersonalTokens lists the caller's personal tokens.
func (c *Client) PersonalTokens(ctx context.Context, opts ...CallOption) (*TokenList, error) {
	return getAs[TokenList](ctx, c, "list personal tokens", "/v1/auth/tokens", c.readQuery(opts))
}

// RevokePersonalToken revokes one of the caller's personal tokens.
func (c *Client) RevokePersonalToken(ctx context.Context, id string) error {
	return c.mutate(ctx, "revoke token "+id, http.MethodDelete, "/v1/auth/tokens/"+url.PathEscape(id), nil, nil, nil)
}

// ConfirmPersonalToken makes one of the signed-in user's personal tokens work again after a reset of their password.
func (c *Client) ConfirmPersonalToken(ctx context.Context, id string) error {
	return c.mutate(ctx, "confirm token "+id, http.MethodPost, "/v1/auth/tokens/"+url.PathEscape(id)+"/confirm", nil, nil, nil)
}
