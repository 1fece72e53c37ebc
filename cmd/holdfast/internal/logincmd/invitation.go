package logincmd

import (
	"cmp"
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

// connectToLink selects the address of an invitation. An address skips the current profile, but
// a link has no CA, so the profile is used after all if nothing else gives one.
func connectToLink(a *cli.App, addr string) error {
	a.Conn.Addrs = []string{addr}
	resolved, err := a.Resolve()
	if err != nil || resolved.Trusts() {
		return err
	}
	named, _, err := a.Lookup("HOLDFAST_PROFILE")
	if err != nil {
		return err
	}
	profiles, err := a.LoadProfiles()
	if err != nil {
		return err
	}
	name := cmp.Or(a.ProfileName, named, profiles.Current)
	if !profiles.Profiles[name].SystemRoots { // those would vouch for any cluster's link
		a.ProfileName = name
	}
	return nil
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
