package accesscmd

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

const userRoleHelp = "viewer, submitter, operator, admin, auditor, none or a custom role"

func UserCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "user", Short: "Manage users and passwords", Aliases: []string{"users"}, Args: cobra.ArbitraryArgs, RunE: cli.Group}
	fixed := func(verb, short string, update client.UserUpdate) *cobra.Command {
		return userChangeCmd(a, verb, short, func() (client.UserUpdate, error) { return update, nil })
	}
	c.AddCommand(userCreateCmd(a), userInviteCmd(a), userUpdateCmd(a), userResetPasswordCmd(a), userPasswdCmd(a), userDeleteCmd(a),
		userDisableCmd(a), userLeftoversCmd(a), userRevokeAccessCmd(a), userAdmitCmd(a),
		transferCmd(a, "user", "NAME", "  holdfast user transfer alice --to user:bob\n  holdfast user transfer alice --to user:bob --kind token"),
		fixed("enable", "Let a disabled user sign in again, and their keys work again", client.UserUpdate{Disabled: new(false)}),
		fixed("unlock", "End a lockout after failed attempts", client.UserUpdate{Unlock: true}),
		fixed("reset-mfa", "Remove a user's second factors and end their sessions", client.UserUpdate{ResetMFA: true}),
		fixed("sign-out", "End a user's sessions and personal tokens", client.UserUpdate{SignOut: true}),
		userListCmd(a))
	return c
}

func userListCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List users", Args: cli.ExactArgs(0), Aliases: []string{"ls"}, Example: "  holdfast user list\n  holdfast user list --refused",
	}
	refused := c.Flags().Bool("refused", false, "list the deleted users of identity providers instead, whose sign-in is refused")
	listUsers := cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.UserList, error) {
		return cl.Users(ctx)
	}, func(l *client.UserList) { printUsers(a, l.Users...) })
	listRefused := cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.RefusedIdentityList, error) {
		return cl.RefusedIdentities(ctx)
	}, func(l *client.RefusedIdentityList) {
		t := a.Table("NAME", "PROVIDER", "SUBJECT", "DELETED")
		for _, i := range l.Identities {
			t.Row(i.Name, i.Provider, i.Subject, cli.Stamp(&i.DeletedAt))
		}
		t.PrintThings(a.Out)
	})
	c.RunE = func(c *cobra.Command, args []string) error {
		if *refused {
			return listRefused(c, args)
		}
		return listUsers(c, args)
	}
	return c
}

func printUsers(a *cli.App, users ...client.User) {
	t := a.Table("NAME", "ROLE", "STATE", "SIGN-IN", "MFA", "GROUPS", "CREATED")
	for _, u := range users {
		state := "active"
		if u.Disabled {
			state = "disabled"
		} else if u.Locked {
			state = "locked"
		} else if u.InvitedUntil != nil && time.Now().After(*u.InvitedUntil) {
			state = "invitation expired"
		} else if u.InvitationSuspended != "" {
			state = "invitation suspended"
		} else if u.InvitedUntil != nil {
			state = "invited"
		}
		t.Row(u.Name, u.Role, state, cmp.Or(u.Provider, "password"), strings.Join(u.MFA, ","), strings.Join(u.Groups, ","), cli.Stamp(&u.CreatedAt))
	}
	t.PrintThings(a.Out)
	for _, u := range users {
		if u.HostAccount != nil {
			a.Say("host account of %s: %s", u.Name, cli.DescribeHostAccount(u.HostAccount))
		}
	}
}

func userCreateCmd(a *cli.App) *cobra.Command {
	var req client.UserRequest
	c := &cobra.Command{
		Use: "create NAME", Short: "Create a user with a password of at least 15 characters", Args: cli.ExactArgs(1),
		Example: "  holdfast user create alice --role submitter\n  holdfast user create bob --role admin --password-stdin < password.txt",
	}
	c.Flags().StringVar(&req.Role, "role", "", userRoleHelp)
	c.Flags().StringSliceVar(&req.Groups, "group", nil, "group for role bindings; repeatable")
	stdin := c.Flags().Bool("password-stdin", false, "read the password from standard input")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (_ *client.User, err error) {
		if req.Name = args[0]; req.Role == "" {
			return nil, cli.Usagef("--role is required: %s", userRoleHelp)
		}
		if req.Password, err = a.PromptNewPassword(*stdin); err != nil {
			return nil, err
		}
		return cl.CreateUser(ctx, req)
	}, func(u *client.User) { printUsers(a, *u) })
	return c
}

func userChangeCmd(a *cli.App, verb, short string, build func() (client.UserUpdate, error)) *cobra.Command {
	options := func() []client.CallOption { return nil }
	c := &cobra.Command{
		Use: verb + " NAME", Short: short, Args: cli.ExactArgs(1), Example: "  holdfast user " + verb + " alice",
		RunE: func(c *cobra.Command, args []string) error {
			return a.With(func(cl *client.Client) error {
				update, err := build()
				if err != nil {
					return err
				}
				u, err := cl.UpdateUser(client.WithNotice(c.Context(), a.WarnIfAny), args[0], update, options()...)
				if err == nil {
					err = a.Emit(u, func() { printUsers(a, *u) })
				}
				if err == nil && update.HostAccount != nil {
					warnOfSharedUID(c.Context(), a, cl, u.Name, update.HostAccount.UID)
				}
				if err == nil && mayReduceRights(update) {
					noteRemaining(c.Context(), a, cl, owner{kind: "user", name: u.Name})
				}
				return err
			})
		},
	}
	if verb == "update" {
		options = transferKeysFlag(c)
	}
	return c
}

func mayReduceRights(u client.UserUpdate) bool {
	endsSessions := u.SignOut || u.ResetMFA || u.Password != nil
	rebinds := u.HostAccount != nil || u.RemoveHostAccount
	return endsSessions || rebinds || u.Groups != nil || u.Role != nil && *u.Role != "admin"
}

func userUpdateCmd(a *cli.App) *cobra.Command {
	var role, objectID string
	var groups []string
	var noGroups, requireMFA bool
	var host hostAccountFlags
	var c *cobra.Command
	c = userChangeCmd(a, "update", "Change a user's role, groups, host account or need of a second factor", func() (u client.UserUpdate, _ error) {
		if err := host.apply(c, &u); err != nil {
			return u, err
		}
		if u.ObjectID = objectID; c.Flags().Changed("require-mfa") {
			u.RequireMFA = &requireMFA
		}
		if role != "" {
			u.Role = &role
		}
		if noGroups || len(groups) > 0 {
			u.Groups = &groups
		}
		if u == (client.UserUpdate{}) || noGroups && len(groups) > 0 {
			return u, cli.Usagef("pass --role, --require-mfa, --object-id, --host-account, --no-host-account, or one of --group and --no-groups")
		}
		return u, nil
	})
	c.Example += " --role operator\n  holdfast user update alice --host-account alice\n  holdfast user update bob --host-account bob:1502:1502:/home/bob --host-group lab:2000"
	host.add(c)
	c.Flags().StringVar(&role, "role", "", userRoleHelp)
	c.Flags().StringSliceVar(&groups, "group", []string{}, "replace the groups; repeatable")
	c.Flags().BoolVar(&noGroups, "no-groups", false, "remove the user from all groups")
	c.Flags().BoolVar(&requireMFA, "require-mfa", false, "require a second factor whatever the user's roles; =false ends that")
	c.Flags().StringVar(&objectID, "object-id", "", "link an older Entra account to the user's object ID")
	return c
}

func userResetPasswordCmd(a *cli.App) *cobra.Command {
	var stdin bool
	c := userChangeCmd(a, "reset-password", "Set a user's password, end their sessions and suspend their personal tokens", func() (client.UserUpdate, error) {
		password, err := a.PromptNewPassword(stdin)
		return client.UserUpdate{Password: &password}, err
	})
	c.Flags().BoolVar(&stdin, "password-stdin", false, "read the password from standard input")
	return c
}

func userPasswdCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "passwd", Short: "Change your password and end your other sessions", Args: cli.ExactArgs(0), Example: "  holdfast user passwd"}
	stdin := c.Flags().Bool("password-stdin", false, "read the current and the new password from two lines of standard input")
	c.RunE = a.AccountAction("password changed", func(ctx context.Context, cl *client.Client, _ []string) (err error) {
		var change client.PasswordChange
		if change.Current, err = a.PromptPassword("Current password", *stdin); err != nil {
			return err
		}
		if change.New, err = a.PromptNewPassword(*stdin); err != nil {
			return err
		}
		if err = cl.ChangePassword(ctx, change); err == nil {
			notePersonalTokens(ctx, a, cl)
		}
		return err
	})
	return c
}

func SessionCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "session", Short: "List and revoke users' sessions", Aliases: []string{"sessions"}, Args: cobra.ArbitraryArgs, RunE: cli.Group}
	list := &cobra.Command{
		Use: "list", Short: "List your sessions or, as an admin or auditor, everyone's", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast session list --user alice",
	}
	user := list.Flags().String("user", "", "only this user's sessions")
	list.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.SessionList, error) {
		return cl.Sessions(ctx, *user)
	}, func(l *client.SessionList) {
		t := a.Table("ID", "USER", "METHOD", "SOURCE", "CREATED", "EXPIRES", "CURRENT")
		for _, s := range l.Sessions {
			current := ""
			if s.Current {
				current = "yes"
			}
			t.Row(s.ID, s.User, s.Method, s.Source, cli.Stamp(&s.CreatedAt), cli.Stamp(&s.ExpiresAt), current)
		}
		t.PrintThings(a.Out)
	})
	c.AddCommand(list, &cobra.Command{
		Use: "revoke SESSION-ID...", Short: "End sessions", Args: cli.SomeIDs, Aliases: []string{"rm"}, Example: "  holdfast session revoke 2bd806k7m2qx4t5ahw3c",
		RunE: a.AccountAction("revoked", func(ctx context.Context, cl *client.Client, args []string) error {
			return revokeSessions(ctx, a, cl, args)
		}),
	})
	return c
}

// revokeSessions also says what the sessions' users still have.
func revokeSessions(ctx context.Context, a *cli.App, cl *client.Client, ids []string) error {
	users, signedOut := map[string]bool{}, false
	if l, err := cl.Sessions(ctx, ""); err == nil {
		for _, s := range l.Sessions {
			if slices.Contains(ids, s.ID) {
				users[s.User] = true
				signedOut = signedOut || s.Current
			}
		}
	}
	if err := a.Each(ids, func(id string) error { return cl.RevokeSession(ctx, id) }); err != nil || signedOut {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		if !noteRemaining(ctx, a, cl, owner{kind: "user", name: name}) { // then they were the caller's own
			notePersonalTokens(ctx, a, cl)
		}
	}
	return nil
}
