package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
)

// signInHint replaces the hints about API tokens where the caller is a user.
func (a *App) signInHint(err error) (hint string, ok bool) {
	if call, _ := errors.AsType[*client.CallError](err); call == nil || !client.IsUnauthenticated(err) && !client.IsForbidden(err) {
		return "", false
	} else if call.Op == "sign in" || client.HasCode(err, client.CodeMFARequired) || client.HasCode(err, client.CodeStepUpRequired) {
		return "", true
	}
	if r, bad := a.Resolve(); bad != nil || r.HasToken() || r.Socket != "" || client.HasCode(err, client.CodeGrantDenied) {
		return "", false
	}
	if strings.Contains(err.Error(), "sign in again") {
		hint = "Run 'holdfast login'."
	}
	return hint, true
}

// AccountAction returns a RunE for a call without a response.
func (a *App) AccountAction(status string, call func(context.Context, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
		return map[string]string{"status": status}, call(ctx, cl, args)
	}, func(map[string]string) { a.Say("%s", status) })
}

// PromptCode reads a code and passes it to use. On a terminal it allows two typos.
func (a *App) PromptCode(method string, use func(code string) error) error {
	for try := 1; ; try++ {
		code, err := a.PromptLine("Code ("+method+")", false)
		if err != nil {
			return err
		}
		if err = use(code); !client.IsUnauthenticated(err) || !a.InTTY || try == 3 {
			return err
		}
		a.Warn("%s", Clean(err.Error()))
	}
}

// MethodOfCode lets a recovery code, which is much longer, answer any prompt.
func MethodOfCode(asked, code string) string {
	if len(strings.TrimSpace(code)) > 16 {
		return client.MFARecovery
	}
	return asked
}

func (a *App) StepUp(ctx context.Context, cl *client.Client) error {
	return a.PromptCode("totp or recovery", func(code string) error { return cl.StepUp(ctx, MethodOfCode(client.MFATOTP, code), code) })
}
