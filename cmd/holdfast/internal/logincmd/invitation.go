package logincmd

import (
	"context"
	"net/url"
	"strings"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// parseInvitation splits a link into its address and token. It also takes a bare token.
func parseInvitation(link string) (addr, token string, _ error) {
	token = strings.Trim(link, " \t\r\n<>")
	if u, err := url.Parse(token); err == nil && u.Scheme == "https" {
		if addr, token = u.Host, u.Fragment; u.Port() == "" {
			addr += ":443"
		}
	}
	if !strings.HasPrefix(token, "hfi_") {
		return "", "", cli.Usagef("--invitation needs the whole link, in quotes, including the part after #")
	}
	return addr, token, nil
}

func invitationLogin(ctx context.Context, a *cli.App, cl *client.Client, o loginOptions) (*client.LoginResult, error) {
	i, err := cl.Invitation(ctx, o.invitation)
	if err != nil {
		return nil, err
	}
	a.Note("choose a password of at least 15 characters for %s", cli.Clean(i.Username))
	password, err := a.PromptNewPassword(o.passwordStdin)
	if err != nil {
		return nil, err
	}
	return cl.AcceptInvitation(ctx, o.invitation, password)
}

// enrollInvited sets up an authenticator app on a terminal.
func enrollInvited(ctx context.Context, a *cli.App, cl *client.Client) error {
	e, err := cl.EnrollMFA(ctx, client.MFAEnrollRequest{Method: client.MFATOTP})
	if err != nil {
		return err
	}
	printEnrollment(a, e)
	codes, err := confirmFactor(ctx, a, cl, client.MFATOTP)
	if err == nil {
		printRecoveryCodes(a, codes)
	}
	return err
}
