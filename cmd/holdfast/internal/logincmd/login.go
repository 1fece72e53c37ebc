package logincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

type loginOptions struct {
	username, provider, mfa string
	invitation              string
	passwordStdin, device   bool
	port                    uint16
}

func LoginCmd(a *cli.App) *cobra.Command {
	var o loginOptions
	c := &cobra.Command{
		Use: "login [USERNAME]", Short: "Sign in with a password or through an identity provider", Args: cobra.ArbitraryArgs,
		Long: `Sign in and store the session. Later commands use and refresh it, unless an API
token is configured. If you have no profile yet, the connection is saved as one.
Without a terminal, an MFA code is read from the next line of standard input.`,
		Example: `  holdfast login alice --addr node1:7700 --ca-cert ca.crt
  holdfast login alice --password-stdin < password.txt
  holdfast login --provider github
  holdfast login --invitation 'https://node1:7700/ui/invitation#hfi_...' --ca-cert ca.crt`,
		RunE: func(c *cobra.Command, args []string) error {
			o.username = strings.Join(args, "")
			if o.invitation != "" {
				if len(args) > 0 || o.provider != "" {
					return cli.Usagef("--invitation takes no username or --provider")
				}
				addr, token, err := parseInvitation(o.invitation)
				if err != nil {
					return err
				}
				if o.invitation = token; addr != "" && !a.Conn.Names() {
					if err := connectToLink(a, addr); err != nil {
						return err
					}
				}
				return login(c.Context(), a, o)
			}
			if len(args) > 1 || o.provider != "" && (len(args) > 0 || o.passwordStdin) || o.provider == "" && o.username == "" && !a.InTTY {
				return cli.Usagef("give either one username or --provider\nUsage: %s", c.UseLine())
			}
			if o.provider == "" && (o.device || o.port != 0) {
				return cli.Usagef("--device and --callback-port need --provider")
			}
			return login(c.Context(), a, o)
		},
	}
	f := c.Flags()
	f.BoolVar(&o.passwordStdin, "password-stdin", false, "read the password from standard input")
	f.StringVar(&o.mfa, "mfa", "", "second factor to use: totp, email, sms or recovery")
	f.StringVar(&o.provider, "provider", "", "sign in through this identity provider")
	f.StringVar(&o.invitation, "invitation", "", "accept this invitation link: set a password and a second factor")
	f.BoolVar(&o.device, "device", false, "show a code to enter on another device (default without a browser)")
	f.Uint16Var(&o.port, "callback-port", 0, "local port for the browser's redirect (default any)")
	return c
}

func login(ctx context.Context, a *cli.App, o loginOptions) error {
	if a.ProfilesPath() == "" {
		return cli.ErrNoHome
	}
	cfg, hasToken, err := a.AnonymousConfig()
	if err != nil {
		return err
	}
	cl, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer cl.Close()
	first := passwordLogin
	if o.provider != "" {
		first = providerLogin
	} else if o.invitation != "" {
		first = invitationLogin
	}
	r, err := first(ctx, a, cl, o)
	if err == nil && r.MFAToken != "" {
		r, err = answerChallenge(ctx, a, cl, r, o.mfa)
	}
	if err != nil {
		return err
	}
	if err := replaceSession(ctx, a, cfg, r.Tokens()); err != nil {
		return err
	}
	if hasToken {
		a.Warn("an API token is configured and takes precedence: unset HOLDFAST_TOKEN, or use a profile without a token")
	} else if err := saveFirstProfile(ctx, a); err != nil {
		return err
	} else {
		_ = a.With(func(cl *client.Client) error { // on failure the next command says it
			who, err := cl.WhoAmI(ctx)
			if err == nil && who.MFARequired && o.invitation != "" && a.InTTY && !a.JSON {
				if err := enrollInvited(ctx, a, cl); err != nil {
					a.Warn("%s", cli.Clean(err.Error()))
				} else {
					return nil
				}
			}
			if err == nil {
				warnIfMFAMissing(a, who)
			}
			return err
		})
	}
	return a.Emit(map[string]string{"username": r.Username, "session_id": r.SessionID}, func() { a.Say("signed in as %s", cli.Clean(r.Username)) })
}

// onlyNamespace returns the one namespace in which the user has a role, unless it is the default.
func onlyNamespace(ctx context.Context, a *cli.App) (name string) {
	_ = a.With(func(cl *client.Client) error { // on failure the user selects one later
		list, err := cl.Namespaces(ctx)
		if err == nil && len(list.Namespaces) == 1 && list.Namespaces[0].Name != "default" {
			name = list.Namespaces[0].Name
		}
		return err
	})
	return name
}

func saveFirstProfile(ctx context.Context, a *cli.App) error {
	p, err := a.LoadProfiles()
	conn := a.Conn
	if err != nil || len(p.Profiles) > 0 || !conn.Names() || !conn.Trusts() {
		return err
	}
	if conn.CACert != "" {
		if conn.CACert, err = filepath.Abs(conn.CACert); err != nil {
			return err
		}
	}
	if conn.Namespace == "" {
		conn.Namespace = onlyNamespace(ctx, a)
	}
	p.Current, p.Profiles["default"] = "default", conn
	a.Note("saving the connection as profile default, with namespace %s", cli.Clean(cmp.Or(conn.Namespace, "default")))
	return a.SaveProfiles(p)
}

func passwordLogin(ctx context.Context, a *cli.App, cl *client.Client, o loginOptions) (_ *client.LoginResult, err error) {
	if o.username == "" {
		if o.username, err = a.PromptLine("Username", false); err != nil {
			return nil, err
		}
	}
	password, err := a.PromptPassword("Password", o.passwordStdin)
	if err != nil {
		return nil, err
	}
	return cl.Login(ctx, o.username, password)
}

func answerChallenge(ctx context.Context, a *cli.App, cl *client.Client, challenge *client.LoginResult, method string) (r *client.LoginResult, _ error) {
	for _, m := range []string{client.MFATOTP, client.MFAEmail, client.MFASMS, client.MFARecovery} {
		if slices.Contains(challenge.MFAMethods, m) {
			method = cmp.Or(method, m)
		}
	}
	choices := strings.Join(challenge.MFAMethods, ", ")
	if !slices.Contains(challenge.MFAMethods, method) {
		return nil, cli.Usagef("--mfa %q: your methods are %s", method, choices)
	}
	if method == client.MFAEmail || method == client.MFASMS {
		if err := cl.SendMFACode(ctx, challenge.MFAToken, method); err != nil {
			return nil, fmt.Errorf("%w\nChoose a method with --mfa: %s", err, choices)
		}
		a.Note("a code was sent by %s", method)
	}
	err := a.PromptCode(method, func(code string) (err error) {
		r, err = cl.VerifyMFA(ctx, challenge.MFAToken, cli.MethodOfCode(method, code), code)
		return err
	})
	return r, err
}

// replaceSession stores a new session before it revokes the earlier one, so that running commands always find a good one.
func replaceSession(ctx context.Context, a *cli.App, cfg client.Config, tokens client.SessionTokens) error {
	earlier, err := a.SessionFile(cfg).Swap(ctx, tokens)
	if err != nil || earlier == nil {
		return err
	}
	cfg.Session = earlier
	cl, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer cl.Close()
	_ = cl.Logout(ctx) // usually it has expired
	return nil
}

// endSession revokes the stored session, and keeps it for another try if that fails.
func endSession(ctx context.Context, a *cli.App, cfg client.Config) error {
	cfg, err := a.WithSession(cfg)
	if err != nil {
		return err
	}
	cl, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := cl.Logout(ctx); err != nil && !client.IsUnauthenticated(err) {
		return err
	}
	f := a.SessionFile(cfg)
	return f.Locked(ctx, func() error { return os.Remove(string(f)) })
}

func LogoutCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "logout", Short: "End your session", Args: cli.ExactArgs(0), Example: "  holdfast logout",
		RunE: func(c *cobra.Command, _ []string) error {
			cfg, _, err := a.AnonymousConfig()
			if err != nil {
				return err
			}
			status := "signed out"
			if err := endSession(c.Context(), a, cfg); errors.Is(err, cli.ErrNoCredential) {
				status = "not signed in"
			} else if err != nil {
				return err
			}
			return a.Emit(map[string]string{"status": status}, func() { a.Say("%s", status) })
		},
	}
}

func WhoamiCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "whoami", Short: "Show your identity and role", Args: cli.ExactArgs(0), Example: "  holdfast whoami",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.WhoAmI, error) {
			return cl.WhoAmI(ctx)
		}, func(w *client.WhoAmI) {
			u := cmp.Or(w.User, &client.User{})
			t := a.Table("PRINCIPAL", "ROLE", "GROUPS", "MFA", "SESSION")
			t.Row(w.Principal, w.Role, strings.Join(u.Groups, ","), strings.Join(u.MFA, ","), w.SessionID)
			t.PrintThings(a.Out)
			if w.HostAccount != nil {
				a.Say("host account: %s", cli.DescribeHostAccount(w.HostAccount))
			}
			warnIfMFAMissing(a, w)
		}),
	}
}

func warnIfMFAMissing(a *cli.App, w *client.WhoAmI) {
	if w.MFARequired {
		a.Warn("your role requires a second factor: run 'holdfast mfa enroll totp'")
	}
}
