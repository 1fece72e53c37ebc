package api

import (
	"cmp"
	"context"
	"net/http"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/identity"
	"holdfast/node/internal/pipeline"
)

func init() {
	codes[client.CodeMFARequired] = problemType{http.StatusForbidden, "A second factor must be enrolled"}
	codes[client.CodeStepUpRequired] = problemType{http.StatusForbidden, "A recent second factor is required"}
	codes[client.CodeProviderUnavailable] = problemType{http.StatusBadGateway, "An outside service failed"}
	addRoutes((*server).registerLogin)
	addRoutes((*server).registerAccount)
}

// signInStep describes a public POST. The service audits it, as an event.
func signInStep(id, path, summary string, rate pipeline.RateClass) operation {
	return operation{
		id: id, access: forAnyone, method: http.MethodPost, path: "/v1/auth/" + path, tag: "auth", summary: summary, rate: rate, maxBody: 16 << 10,
		problems: []string{client.CodeUnauthenticated, client.CodeUnavailable, client.CodeProviderUnavailable},
	}
}

// accountChange describes a POST that changes the caller's own account.
func accountChange(id, path, summary string) operation {
	op := signInStep(id, path, summary, pipeline.RateGeneral)
	op.access, op.mutation, op.problems = forSignedIn, true, append(op.problems, client.CodeStepUpRequired)
	return op
}

// registerExchange serves a method that takes and returns JSON.
func registerExchange[In, Out any](s *server, op operation, method func(context.Context, *pipeline.Caller, In) (Out, error)) {
	op.body = *new(In)
	register(s, op, func(ctx context.Context, c *call, in *bodyInput) (*reply[Out], error) {
		var req In
		if p := decode(in.RawBody, &req); p != nil {
			return nil, p
		}
		out, err := method(ctx, c.Caller, req)
		if login, ok := any(&out).(*client.LoginResult); ok && err == nil {
			c.moveToCookies(login)
		}
		return &reply[Out]{Body: out}, err
	})
}

// registerAction serves a method that takes JSON and returns nothing.
func registerAction[In any](s *server, op operation, method func(context.Context, *pipeline.Caller, In) error) {
	op.body, op.status = *new(In), http.StatusNoContent
	register(s, op, func(ctx context.Context, c *call, in *bodyInput) (*emptyOutput, error) {
		var req In
		if p := decode(in.RawBody, &req); p != nil {
			return nil, p
		}
		return &emptyOutput{}, method(ctx, c.Caller, req)
	})
}

func (s *server) registerLogin() {
	svc := identity.Feature.Of(s.host)
	registerExchange(s, signInStep("login", "login", "Sign in with a password", pipeline.RateAuth).
		describe("Returns access_token, refresh_token and expires_in, or mfa_token and mfa_methods."), svc.Login)
	registerExchange(s, signInStep("verify-mfa", "mfa/verify", "Answer an MFA challenge", pipeline.RateFollowUp).
		describe("Takes the sign-in's mfa_token and returns the session's tokens."), svc.VerifyCode)
	registerExchange(s, signInStep("start-oauth", "oauth/start", "Start to sign in through a provider", pipeline.RateAuth).
		describe("Returns flow and url, and user_code if there is no redirect URL."), svc.StartOAuth)
	// These carry an unguessable token, and a whole office may share an address.
	registerAction(s, signInStep("send-mfa-code", "mfa/send", "Send a code by e-mail or SMS", pipeline.RateGeneral).
		describe("Sends at most three codes per sign-in."), svc.SendCode)
	registerExchange(s, signInStep("start-assertion", "mfa/passkey", "Get the passkey challenge of a sign-in", pipeline.RateGeneral).
		describe("Takes mfa_token and returns WebAuthn options."), svc.ChallengePasskey)
	registerExchange(s, signInStep("finish-oauth", "oauth/finish", "Finish signing in through a provider", pipeline.RateGeneral).
		describe("Responds like a password sign-in, or with pending in a device flow."), svc.FinishOAuth)
	registerExchange(s, signInStep("refresh-session", "refresh", "Rotate a refresh token", pipeline.RateFollowUp).
		describe("Returns new tokens. The old refresh token must not be used again."),
		func(ctx context.Context, c *pipeline.Caller, req client.RefreshRequest) (client.LoginResult, error) {
			return svc.Refresh(ctx, c, cmp.Or(req.RefreshToken, callOf(ctx).refreshTokenCookie()), "")
		})
	register(s, operation{
		id: "list-providers", access: forAnyone, method: http.MethodGet, path: "/v1/auth/providers", tag: "auth", summary: "List identity providers",
		description: "Returns the name and type of each provider.",
	}, func(context.Context, *call, *struct{}) (*reply[client.ProviderList], error) {
		return &reply[client.ProviderList]{Body: svc.Providers()}, nil
	})
}

type factorInput struct {
	Method string `path:"method" maxLength:"32"`
}

func (s *server) registerAccount() {
	svc := identity.Feature.Of(s.host)
	register(s, operation{
		id: "whoami", access: forSignedIn, method: http.MethodGet, path: "/v1/auth/whoami", tag: "auth", summary: "Describe the caller",
		description: "Returns the caller's principal and roles.",
	}, func(_ context.Context, c *call, _ *struct{}) (*reply[client.WhoAmI], error) {
		return &reply[client.WhoAmI]{Body: svc.WhoAmI(c.Caller)}, nil
	})
	logout := accountChange("logout", "logout", "End the caller's session").
		describe("Its access and refresh tokens stop working.")
	logout.status, logout.rate = http.StatusNoContent, pipeline.RateNone
	register(s, logout, func(ctx context.Context, c *call, _ *struct{}) (*emptyOutput, error) {
		if c.target = c.Session; c.Session == "" {
			return nil, newProblem(client.CodeInvalid, "%s has no session to end", c.Principal)
		}
		if c.fromDashboard() {
			c.setCookies("", "", -1)
		}
		return &emptyOutput{}, svc.Revoke(ctx, c.Caller, c.Session)
	})
	registerAction(s, accountChange("change-password", "password", "Change the caller's password").
		describe("Needs the current password."), svc.ChangePassword)
	registerAction(s, accountChange("step-up", "step-up", "Prove a second factor before a sensitive change").
		describe("Takes a code of totp, passkey or recovery."), svc.StepUp)
	register(s, accountChange("start-step-up", "step-up/passkey", "Get the passkey challenge of a step-up").
		describe("Returns WebAuthn options."),
		func(ctx context.Context, c *call, _ *struct{}) (*reply[client.PasskeyChallenge], error) {
			out, err := svc.ChallengeStepUp(ctx, c.Caller)
			return &reply[client.PasskeyChallenge]{Body: out}, err
		})
	registerExchange(s, accountChange("start-enrollment", "mfa/enroll", "Start to enroll a second factor").
		describe("Returns the TOTP secret, or sends a code."), svc.Enroll)
	registerExchange(s, accountChange("confirm-mfa", "mfa/confirm", "Confirm a new second factor").
		describe("Returns recovery_codes for a first factor."), svc.Confirm)
	register(s, accountChange("renew-mfa-recovery", "mfa/recovery-codes", "Replace the caller's recovery codes").
		describe("The old codes stop working."),
		func(ctx context.Context, c *call, _ *struct{}) (*reply[client.RecoveryCodes], error) {
			out, err := svc.NewRecoveryCodes(ctx, c.Caller)
			return &reply[client.RecoveryCodes]{Body: out}, err
		})
	remove := accountChange("remove-mfa", "mfa/factors/{method}", "Remove a second factor").
		describe("Needs a recent step-up.")
	remove.method, remove.status = http.MethodDelete, http.StatusNoContent
	register(s, remove, func(ctx context.Context, c *call, in *factorInput) (*emptyOutput, error) {
		c.target = in.Method
		return &emptyOutput{}, svc.RemoveFactor(ctx, c.Caller, in.Method)
	})
}

// checkStepUp guards changes to tokens, backups (which contain keys) and every
// change beyond an operator's, so that a new admin route is covered by default.
func (s *server) checkStepUp(c *call) *problem {
	if c.Session == "" || !c.op.mutation {
		return nil
	}
	if routine, _ := s.pipe.RoleHolds(fsm.RoleOperator, c.op.id); routine && c.op.tag != "tokens" {
		return nil
	}
	err := identity.Feature.Of(s.host).RequireStepUp(c.Caller)
	if err != nil {
		s.pipe.Denied(c.Caller, c.op.id, c.r.URL.Path, client.CodeStepUpRequired)
	}
	return asProblem(err)
}
