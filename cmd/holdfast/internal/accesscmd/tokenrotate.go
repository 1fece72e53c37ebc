package accesscmd

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func tokenRotateCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "rotate [TOKEN-ID]", Short: "Give a token a new secret",
		Long: `Give a token a new secret and print it once. Without an ID, the token that you
connect with rotates itself. The token keeps its ID, roles, tasks and expiry,
which 'holdfast token renew' moves. The old secret works until the overlap ends.
Commands that are running follow their --token-file.

During the overlap the old secret can issue no keys. If a token has leaked, revoke it,
or give --overlap 0s: both suspend the keys that it has issued, which may be a thief's.
See docs/operate/leaving.md#a-key-has-leaked.`,
		Example: `  holdfast token rotate k7m2qx4t9a --overlap 1d
  holdfast token rotate --token-file ci.token --token-out ci.token --force`,
		Args: func(c *cobra.Command, args []string) error { return cli.ExactArgs(min(len(args), 1))(c, args) },
	}
	overlap := c.Flags().Duration("overlap", time.Hour, "how long the old secret keeps working, at most 7d")
	out := c.Flags().String("token-out", "", "write the token to this file, mode 0600, instead of printing it")
	force := cli.ForceFlag(c.Flags())
	c.RunE = func(c *cobra.Command, args []string) error {
		if *overlap < 0 {
			return cli.Usagef("--overlap must not be negative")
		}
		if err := cli.KeepFile(*out, *force); err != nil {
			return err
		}
		id := "self"
		if len(args) > 0 {
			id = tokenID(args[0])
		}
		return a.With(func(cl *client.Client) error {
			rotate := func() (*client.NewToken, error) {
				t, err := cl.RotateToken(client.WithNotice(c.Context(), a.WarnIfAny), id, client.TokenRotation{Overlap: (*client.Duration)(overlap)})
				if err == nil {
					adviseOnSuspendedKey(a, t.Token)
				}
				return t, err
			}
			if *out != "" {
				return rotateInto(a, *out, rotate)
			}
			t, err := rotate()
			if err != nil {
				return err
			}
			a.Note("the old secret works until %s UTC", cli.Stamp(t.OverlapEndsAt))
			return a.Emit(t, func() { showNewToken(a, t) })
		})
	}
	return c
}

// rotateInto rotates only once the file is open, so a bad path loses no secret.
func rotateInto(a *cli.App, path string, rotate func() (*client.NewToken, error)) error {
	var t *client.NewToken
	err := cli.WriteOut(path, func(w io.Writer) (err error) {
		if t, err = rotate(); err == nil {
			_, err = fmt.Fprintln(w, t.Secret)
		}
		return err
	})
	if err != nil && t != nil {
		return fmt.Errorf("%w; token %s was rotated but not saved, so ask an admin to rotate it again", err, t.ID)
	}
	if err != nil {
		return err
	}
	a.Besides(path)
	return a.Emit(t.Token, func() {
		a.Say("token %s written to %s; the old secret works until %s UTC", t.ID, path, cli.Stamp(t.OverlapEndsAt))
	})
}

// tokenLimits summarizes what restricts a token.
func tokenLimits(t client.Token) string {
	var parts []string
	if t.Namespace != "" {
		parts = append(parts, "namespace "+t.Namespace)
	}
	if r := t.Restrictions; r != nil {
		if len(r.Scopes) > 0 {
			parts = append(parts, fmt.Sprintf("%d action(s)", len(r.Scopes)))
		}
		parts = append(parts, r.Addresses...)
		if r.RatePerMinute > 0 {
			parts = append(parts, fmt.Sprintf("%d/min", r.RatePerMinute))
		}
	}
	if due := t.RotationDueAt; due != nil && time.Now().After(*due) {
		parts = append(parts, "rotation overdue")
	} else if due != nil {
		parts = append(parts, "rotate by "+cli.Stamp(due))
	}
	return strings.Join(parts, ", ")
}
