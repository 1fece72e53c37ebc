package client

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// Problem codes of sign-in.
const (
	CodeMFARequired         = "mfa_required"
	CodeStepUpRequired      = "step_up_required"
	CodeProviderUnavailable = "provider_unavailable"
)

// MFA methods. Only MFATOTP and MFARecovery satisfy a step-up.
const (
	MFATOTP     = "totp"
	MFAEmail    = "email"
	MFASMS      = "sms"
	MFARecovery = "recovery"
)

// LoginRequest is the request of Login.
type LoginRequest struct {
	Username string `json:"username"`
	Password string `json:"password"`
}

// RefreshRequest is the request of Refresh.
type RefreshRequest struct {
	RefreshToken string `json:"refresh_token"`
}

// LoginResult holds a session's tokens, an MFA challenge, or a pending status.
type LoginResult struct {
	AccessToken  string `json:"access_token,omitempty"`
	TokenType    string `json:"token_type,omitempty"`
	ExpiresIn    int    `json:"expires_in,omitempty" doc:"Lifetime of the access token in seconds"`
	RefreshToken string `json:"refresh_token,omitempty"`
	SessionID    string `json:"session_id,omitempty"`
	Username     string `json:"username,omitempty"`

	MFAToken   string   `json:"mfa_token,omitempty" doc:"Send it with a code to /v1/auth/mfa/verify"`
	MFAMethods []string `json:"mfa_methods,omitempty"`

	Pending string `json:"pending,omitempty" doc:"In a device flow: authorization_pending or slow_down"`
}

// MFACode answers a challenge, confirms an enrollment, or steps up a session.
type MFACode struct {
	MFAToken string `json:"mfa_token,omitempty" doc:"Only during sign-in"`
	Method   string `json:"method" doc:"totp, email, sms or recovery"`
	Code     string `json:"code,omitempty"`
}

// MFAEnrollRequest is the request of EnrollMFA.
type MFAEnrollRequest struct {
	Method  string `json:"method" doc:"totp, email or sms"`
	Address string `json:"address,omitempty" doc:"E-mail address, or phone number in E.164 form"`
}

// MFAEnrollment is a factor that awaits ConfirmMFA. It is empty except for TOTP.
type MFAEnrollment struct {
	Secret string `json:"secret,omitempty"`
	URL    string `json:"url,omitempty" doc:"otpauth URL for a QR code"`

	QRCode  string `json:"qr_code,omitempty" doc:"The URL as a QR code: a line per row, with 1 for a dark module"`
	Options string `json:"options,omitempty" doc:"For a passkey: PublicKeyCredentialCreationOptions in JSON"`
}

// RecoveryCodes each replace a second factor once. They cannot be read again.
type RecoveryCodes struct {
	Codes []string `json:"recovery_codes,omitempty"`
}

// WhoAmI describes the caller.
type WhoAmI struct {
	Principal   string `json:"principal"`
	Role        string `json:"role"`
	User        *User  `json:"user,omitempty"`
	SessionID   string `json:"session_id,omitempty"`
	MFARequired bool   `json:"mfa_required,omitempty" doc:"The user must enroll a factor before doing anything else"`

	HostAccount *HostAccount `json:"host_account,omitempty" doc:"The account that the caller's tasks can ask for"`
}

// SessionInfo describes a session.
type SessionInfo struct {
	ID          string    `json:"id"`
	User        string    `json:"user"`
	Method      string    `json:"method"`
	Source      string    `json:"source"`
	UserAgent   string    `json:"user_agent,omitempty"`
	CreatedAt   time.Time `json:"created_at"`
	RefreshedAt time.Time `json:"refreshed_at"`
	ExpiresAt   time.Time `json:"expires_at" doc:"Unless it is refreshed"`
	Current     bool      `json:"current"`
}

// SessionList is the response of Sessions.
type SessionList struct {
	Sessions []SessionInfo `json:"sessions"`
}

// Provider is a configured identity provider.
type Provider struct {
	Name string `json:"name"`
	Type string `json:"type" doc:"oidc, google, github or microsoft"`
}

// ProviderList is the response of Providers.
type ProviderList struct {
	Providers      []Provider `json:"providers"`
	PasskeyOrigins []string   `json:"passkey_origins,omitempty"`
}

// OAuthStart is the request of StartOAuth.
type OAuthStart struct {
	Provider    string `json:"provider"`
	RedirectURL string `json:"redirect_url,omitempty" doc:"Omit it for the device flow"`
}

// OAuthFlow is a sign-in that waits for the user to visit URL.
type OAuthFlow struct {
	Flow      string `json:"flow" doc:"Secret; send it to /v1/auth/oauth/finish"`
	URL       string `json:"url"`
	State     string `json:"state,omitempty"`
	UserCode  string `json:"user_code,omitempty"`
	Interval  int    `json:"interval,omitempty" doc:"Seconds between polls of a device flow"`
	ExpiresIn int    `json:"expires_in"`
}

// OAuthFinish is the request of FinishOAuth. A device flow needs only Flow.
type OAuthFinish struct {
	Flow   string `json:"flow"`
	Code   string `json:"code,omitempty"`
	State  string `json:"state,omitempty"`
	Issuer string `json:"iss,omitempty" doc:"If the redirect has it (RFC 9207)"`
}

// Login signs in with a password. If the result has an MFAToken, continue with VerifyMFA.
func (c *Client) Login(ctx context.Context, username, password string) (*LoginResult, error) {
	return mutateAs[LoginResult](ctx, c, "sign in", http.MethodPost, "/v1/auth/login", LoginRequest{username, password}, nil)
}

// Refresh exchanges a refresh token for new tokens. Config.Session does this automatically.
func (c *Client) Refresh(ctx context.Context, refreshToken string) (*LoginResult, error) {
	return mutateAs[LoginResult](ctx, c, "refresh the session", http.MethodPost, "/v1/auth/refresh", RefreshRequest{refreshToken}, nil)
}

// Logout ends the caller's session.
func (c *Client) Logout(ctx context.Context) error {
	return c.mutate(ctx, "sign out", http.MethodPost, "/v1/auth/logout", nil, nil, nil)
}

// WhoAmI describes the caller.
func (c *Client) WhoAmI(ctx context.Context) (*WhoAmI, error) {
	return getAs[WhoAmI](ctx, c, "identify the caller", "/v1/auth/whoami", nil)
}

// Sessions lists the sessions that the caller may see, optionally of one user.
func (c *Client) Sessions(ctx context.Context, user string) (*SessionList, error) {
	return getAs[SessionList](ctx, c, "list sessions", "/v1/sessions", url.Values{"user": {user}})
}

// RevokeSession ends a session.
func (c *Client) RevokeSession(ctx context.Context, id string) error {
	return c.mutate(ctx, "revoke a session", http.MethodDelete, "/v1/sessions/"+url.PathEscape(id), nil, nil, nil)
}

// SendMFACode has a sign-in's code sent by e-mail or SMS.
func (c *Client) SendMFACode(ctx context.Context, mfaToken, method string) error {
	return c.mutate(ctx, "send a code", http.MethodPost, "/v1/auth/mfa/send", MFACode{MFAToken: mfaToken, Method: method}, nil, nil)
}

// VerifyMFA completes a sign-in.
func (c *Client) VerifyMFA(ctx context.Context, mfaToken, method, code string) (*LoginResult, error) {
	return mutateAs[LoginResult](ctx, c, "sign in", http.MethodPost, "/v1/auth/mfa/verify", MFACode{mfaToken, method, code}, nil)
}

// StepUp proves a second factor, which allows sensitive changes for a few minutes.
func (c *Client) StepUp(ctx context.Context, method, code string) error {
	return c.mutate(ctx, "verify the code", http.MethodPost, "/v1/auth/step-up", MFACode{Method: method, Code: code}, nil, nil)
}

// EnrollMFA starts to add or replace a factor.
func (c *Client) EnrollMFA(ctx context.Context, req MFAEnrollRequest) (*MFAEnrollment, error) {
	return mutateAs[MFAEnrollment](ctx, c, "enroll a factor", http.MethodPost, "/v1/auth/mfa/enroll", req, nil)
}

// ConfirmMFA completes an enrollment. The first factor comes with recovery codes.
func (c *Client) ConfirmMFA(ctx context.Context, method, code string) (*RecoveryCodes, error) {
	return mutateAs[RecoveryCodes](ctx, c, "confirm the factor", http.MethodPost, "/v1/auth/mfa/confirm", MFACode{Method: method, Code: code}, nil)
}

// RemoveMFA removes one of the caller's factors.
func (c *Client) RemoveMFA(ctx context.Context, method string) error {
	return c.mutate(ctx, "remove a factor", http.MethodDelete, "/v1/auth/mfa/factors/"+url.PathEscape(method), nil, nil, nil)
}

// NewRecoveryCodes replaces the caller's recovery codes.
func (c *Client) NewRecoveryCodes(ctx context.Context) (*RecoveryCodes, error) {
	return mutateAs[RecoveryCodes](ctx, c, "replace the recovery codes", http.MethodPost, "/v1/auth/mfa/recovery-codes", nil, nil)
}

// Providers lists the identity providers. It needs no credential.
func (c *Client) Providers(ctx context.Context) (*ProviderList, error) {
	return getAs[ProviderList](ctx, c, "list identity providers", "/v1/auth/providers", nil)
}

// StartOAuth starts a sign-in through an identity provider.
func (c *Client) StartOAuth(ctx context.Context, req OAuthStart) (*OAuthFlow, error) {
	return mutateAs[OAuthFlow](ctx, c, "sign in", http.MethodPost, "/v1/auth/oauth/start", req, nil)
}

// FinishOAuth redeems an authorization code, or polls a device flow once.
func (c *Client) FinishOAuth(ctx context.Context, req OAuthFinish) (*LoginResult, error) {
	return mutateAs[LoginResult](ctx, c, "sign in", http.MethodPost, "/v1/auth/oauth/finish", req, nil)
}
