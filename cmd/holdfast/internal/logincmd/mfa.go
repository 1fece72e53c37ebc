package logincmd

import (
	"context"
	"fmt"
	"image"
	"image/color"
	"strings"

	"github.com/boombuler/barcode/qr"
	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func MfaCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "mfa", Short: "Manage your second factors", Args: cobra.ArbitraryArgs, RunE: cli.Group}
	c.AddCommand(mfaEnrollCmd(a), &cobra.Command{
		Use: "confirm METHOD", Short: "Finish an enrollment with a code from standard input", Args: cli.ExactArgs(1),
		Example: "  echo 123456 | holdfast mfa confirm totp",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.RecoveryCodes, error) {
			return confirmFactor(ctx, a, cl, args[0])
		}, func(r *client.RecoveryCodes) { printRecoveryCodes(a, r) }),
	}, &cobra.Command{
		Use: "verify", Short: "Enter a code to allow sensitive changes for a few minutes", Args: cli.ExactArgs(0), Example: "  holdfast mfa verify",
		RunE: a.AccountAction("verified", func(ctx context.Context, cl *client.Client, _ []string) error { return a.StepUp(ctx, cl) }),
	}, &cobra.Command{
		Use: "remove METHOD", Short: "Remove a second factor", Args: cli.ExactArgs(1), Example: "  holdfast mfa remove sms",
		RunE: a.AccountAction("removed", func(ctx context.Context, cl *client.Client, args []string) error { return cl.RemoveMFA(ctx, args[0]) }),
	}, &cobra.Command{
		Use: "recovery-codes", Short: "Replace your recovery codes", Args: cli.ExactArgs(0), Example: "  holdfast mfa recovery-codes",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.RecoveryCodes, error) {
			return cl.NewRecoveryCodes(ctx)
		}, func(r *client.RecoveryCodes) { printRecoveryCodes(a, r) }),
	})
	return c
}

func mfaEnrollCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "enroll METHOD [ADDRESS]", Short: "Add a second factor: totp, email or sms", Args: cli.SomeIDs, Aliases: []string{"enrol"},
		Long: `Add or replace a second factor, and end your other sessions. Without a terminal
or with --json, finish with 'holdfast mfa confirm'.`,
		Example: "  holdfast mfa enroll totp\n  holdfast mfa enroll email alice@example.com\n  holdfast mfa enroll sms +12025550123",
		RunE: func(c *cobra.Command, args []string) error {
			req := client.MFAEnrollRequest{Method: args[0], Address: strings.Join(args[1:], " ")}
			return a.With(func(cl *client.Client) error {
				e, err := cl.EnrollMFA(c.Context(), req)
				if err != nil {
					return err
				}
				if err := a.Emit(e, func() { printEnrollment(a, e) }); err != nil || a.JSON || !a.InTTY {
					a.Note("to finish, run: holdfast mfa confirm %s", req.Method)
					return err
				}
				codes, err := confirmFactor(c.Context(), a, cl, req.Method)
				if err == nil {
					printRecoveryCodes(a, codes)
				}
				return err
			})
		},
	}
}

func printEnrollment(a *cli.App, e *client.MFAEnrollment) {
	if e.Secret == "" {
		a.Say("a code was sent")
		return
	}
	if code, err := qr.Encode(e.URL, qr.L, qr.Auto); err == nil {
		fmt.Fprint(a.Out, renderQR(code, a.Paint(a.OutTTY, cli.Red, "x") != "x"))
	}
	fmt.Fprintf(a.Out, "Scan this with an authenticator app, or enter the key %s\n", cli.Clean(e.Secret))
}

// renderQR draws two rows of modules per line. Without colours it assumes light
// text on a dark background.
func renderQR(code image.Image, colours bool) string {
	const quietZone = 4
	dark := func(x, y int) int {
		if image.Pt(x, y).In(code.Bounds()) && color.GrayModel.Convert(code.At(x, y)).(color.Gray).Y < 128 {
			return 1
		}
		return 0
	}
	format := "%s\n"
	if colours {
		format = "\x1b[97;40m%s\x1b[0m\n"
	}
	var out strings.Builder
	area := code.Bounds().Inset(-quietZone)
	for y := area.Min.Y; y < area.Max.Y; y += 2 {
		var line []rune
		for x := area.Min.X; x < area.Max.X; x++ {
			line = append(line, []rune("█▀▄ ")[2*dark(x, y)+dark(x, y+1)])
		}
		fmt.Fprintf(&out, format, string(line))
	}
	return out.String()
}

func confirmFactor(ctx context.Context, a *cli.App, cl *client.Client, method string) (codes *client.RecoveryCodes, _ error) {
	err := a.PromptCode(method, func(code string) (err error) {
		codes, err = cl.ConfirmMFA(ctx, method, code)
		return err
	})
	if err == nil {
		a.Note("%s is enrolled", method)
	}
	return codes, err
}

func printRecoveryCodes(a *cli.App, r *client.RecoveryCodes) {
	if len(r.Codes) > 0 {
		a.Note("store these recovery codes safely: each works once, and they are not shown again")
	}
	for _, code := range r.Codes {
		fmt.Fprintln(a.Out, cli.Clean(code))
	}
}
