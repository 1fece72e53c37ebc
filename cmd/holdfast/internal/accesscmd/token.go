package accesscmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clustercmd"
)

var roles = []string{"viewer", "submitter", "operator", "admin", "node", "worker", "auditor", "none"}

func TokenCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "token", Short: "Create, list, rotate, renew and revoke tokens", Aliases: []string{"tokens"},
		Long: `Create, list, rotate, renew and revoke tokens. Their roles:
  viewer     reads
  submitter  reads, submits, cancels its own tasks
  operator   also cancels any task, drains nodes, transfers leadership
  admin      everything
  auditor    reads, including security events, tokens and role bindings
  none       nothing until it is bound to a role; see 'holdfast role'
  node       only lets a machine join as a server, with the whole state
  worker     only lets a machine join to run tasks`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(tokenCreateCmd(a), tokenListCmd(a), tokenRotateCmd(a), tokenRenewCmd(a), tokenConfirmCmd(a), tokenRevokeCmd(a), tokenLeftoversCmd(a),
		transferCmd(a, "token", "TOKEN-ID", "  holdfast token transfer k7m2qx4t9a --to token:p3w6zr5n2c\n  holdfast token transfer k7m2qx4t9a --to user:bob --kind volume"))
	return c
}

func tokenCreateCmd(a *cli.App) *cobra.Command {
	var req client.TokenRequest
	var limits client.TokenRestrictions
	var ttl, rotateEvery time.Duration
	var out string
	var force *bool
	var personal bool
	c := &cobra.Command{
		Use: "create", Short: "Create a token and print its secret once", Args: cli.ExactArgs(0),
		Long: `Create a token and print it. The cluster stores only a hash, so it cannot be
shown again. A join token (--role node or worker) pins the cluster's CA, and by
default is valid for one use and one hour. It lists the servers' current addresses.
If it must outlast their machines, give --join-addr a DNS name that resolves to them.

With --ephemeral, any number of workers can join. Each leaves the cluster when it
shuts down, and is removed if it stays lost. Use it for spot machines.

With --replaces, one worker can join beside a node on the same host. That node then
takes no new work, finishes what it has, and leaves. No work ends.

With --namespace, the token is confined to that namespace.

With --personal, a signed-in submitter needs no admin: the token acts as you, with your
roles at any time. It lasts 90 days by default, and ends with your account.`,
		Example: `  holdfast token create --role node --ttl 1h --uses 1
  holdfast token create --role worker --uses 20
  holdfast token create --role worker --ephemeral --ttl 90d --join-addr holdfast.internal:7700
  holdfast token create --role worker --replaces gpu-3
  holdfast token create --personal --name laptop
  holdfast token create --role submitter --name ci --token-out ~/.holdfast-ci
  holdfast token create --role submitter --namespace ml --rotate-every 30d
  holdfast token create --role viewer --scope get-metrics --allow-from 10.0.0.0/8`,
		RunE: func(c *cobra.Command, _ []string) error {
			if personal && (req.Role != "" || rotateEvery != 0) {
				return cli.Usagef("a personal token has your roles and expires: omit --role and --rotate-every, and narrow it with --scope or --namespace")
			}
			if !personal && !slices.Contains(roles, req.Role) && !mayBeCustomRole(c.Context(), a, req.Role) {
				return cli.Usagef("--role %q: want one of %s, or a custom role", req.Role, strings.Join(roles, ", "))
			}
			if ttl < 0 || req.Uses < 0 || rotateEvery < 0 || limits.RatePerMinute < 0 {
				return cli.Usagef("--ttl, --uses, --rotate-every and --rate-limit must not be negative")
			}
			if req.Uses > 0 && req.Role != "node" && req.Role != "worker" {
				return cli.Usagef("--uses is for join tokens, --role node or worker")
			}
			if req.Ephemeral && req.Role != "worker" {
				return cli.Usagef("--ephemeral needs --role worker")
			}
			if req.Replaces != "" && (req.Role != "worker" || req.Ephemeral || req.Uses > 1) {
				return cli.Usagef("--replaces needs --role worker, without --ephemeral or --uses")
			}
			if err := cli.KeepFile(out, *force); err != nil {
				return err
			}
			req.TTL, req.RotateEvery, req.Namespace = client.Duration(ttl), client.Duration(rotateEvery), a.Conn.Namespace
			if limits.Scopes != nil || limits.Addresses != nil || limits.RatePerMinute > 0 {
				req.Restrictions = &limits
			}
			return a.With(func(cl *client.Client) error {
				t, err := createReplacing(c.Context(), a, cl, req, personal)
				if err != nil {
					return err
				}
				a.WarnIfAny(t.Warning)
				if out != "" {
					if err := cli.WritePrivate(out, []byte(t.Secret+"\n")); err != nil {
						return fmt.Errorf("%w; token %s was created but not saved, revoke it", err, t.ID)
					}
					a.Besides(out)
					return a.Emit(t.Token, func() { a.Say("token %s written to %s", t.ID, out) })
				}
				return a.Emit(t, func() { showNewToken(a, t) })
			})
		},
	}
	f := c.Flags()
	f.StringVar(&req.Role, "role", "", strings.Join(roles, ", ")+" or a custom role")
	f.BoolVar(&personal, "personal", false, "act as the signed-in user, and end with their account")
	f.StringSliceVar(&limits.Scopes, "scope", nil, "allow only this action, group or pattern from 'holdfast role actions' (repeatable)")
	f.StringSliceVar(&limits.Addresses, "allow-from", nil, "allow only this client address or CIDR range (repeatable)")
	f.IntVar(&limits.RatePerMinute, "rate-limit", 0, "most requests per minute across the cluster")
	f.DurationVar(&rotateEvery, "rotate-every", 0, "stop working unless rotated this often, as in 30d")
	f.StringVar(&req.Name, "name", "", "display name")
	f.DurationVar(&ttl, "ttl", 0, "lifetime (default no expiry; 1h for join tokens)")
	f.IntVar(&req.Uses, "uses", 0, "join tokens: how many nodes may join (default 1; any number with --ephemeral)")
	f.BoolVar(&req.Ephemeral, "ephemeral", false, "with --role worker: its workers leave the cluster when they stop or stay lost")
	f.StringVar(&req.Replaces, "replaces", "", "with --role worker: the node on the same host that its worker replaces, by name or ID")
	f.StringVar(&req.JoinAddr, "join-addr", "", "join tokens: host:port at which nodes find the servers (default their current addresses)")
	f.StringVar(&out, "token-out", "", "write the token to this file, mode 0600, instead of printing it")
	force = cli.ForceFlag(f)
	_ = c.RegisterFlagCompletionFunc("role", cobra.FixedCompletions(roles, cobra.ShellCompDirectiveNoFileComp))
	return c
}

// createReplacing is CreateToken for a request whose Replaces may be a node's name.
func createReplacing(ctx context.Context, a *cli.App, cl *client.Client, req client.TokenRequest, personal bool) (t *client.NewToken, err error) {
	if req.Replaces == "" {
		return CreateToken(ctx, a, cl, req, personal)
	}
	err = clustercmd.ByName(ctx, cl, req.Replaces, func(id string) (err error) {
		req.Replaces = id
		t, err = cl.CreateToken(ctx, req)
		return err
	})
	return t, err
}

func CreateToken(ctx context.Context, a *cli.App, cl *client.Client, req client.TokenRequest, personal bool) (*client.NewToken, error) {
	if personal {
		return cl.CreatePersonalToken(ctx, client.PersonalTokenRequest{Name: req.Name, TTL: req.TTL, Namespace: req.Namespace, Restrictions: req.Restrictions})
	}
	t, err := cl.CreateToken(ctx, req)
	if userIsForbidden(a, err) {
		err = fmt.Errorf("%w\nFor a token that acts as you, run 'holdfast token create --personal'", err)
	}
	return t, err
}

// userIsForbidden reports whether the roles of a signed-in user fell short.
func userIsForbidden(a *cli.App, err error) bool {
	r, bad := a.Resolve()
	return client.HasCode(err, client.CodeForbidden) && bad == nil && !r.HasToken() && r.Socket == ""
}

func tokenRole(t client.Token) string {
	if t.Personal {
		return "personal"
	}
	if t.Ephemeral {
		return "ephemeral " + t.Role
	}
	return t.Role
}

// tokenCreator also names the person behind a token that a token created.
func tokenCreator(t client.Token) string {
	text := t.CreatedBy
	if t.Owner != t.CreatedBy {
		text += " of " + t.Owner
	}
	if t.OwnerGone && strings.HasPrefix(t.Owner, "user:") {
		text += " (disabled)"
	}
	return text
}

// mayBeCustomRole is false if the cluster is known to lack a role.
func mayBeCustomRole(ctx context.Context, a *cli.App, name string) (maybe bool) {
	if name == "" {
		return false
	}
	err := a.With(func(cl *client.Client) error {
		l, err := cl.Roles(ctx)
		maybe = err == nil && slices.ContainsFunc(l.Roles, func(r client.Role) bool { return r.Name == name })
		return err
	})
	return maybe || err != nil && (a.Conn.Namespace != "" || !client.IsNotFound(err))
}

func showNewToken(a *cli.App, t *client.NewToken) {
	// The token alone goes to stdout, so that it can be piped; the rest is
	// for eyes.
	fmt.Fprintln(a.Out, t.Secret)
	if !a.ErrTTY {
		return
	}
	what := fmt.Sprintf("%s token %s", tokenRole(t.Token), t.ID)
	if t.ExpiresAt != nil {
		what += ", until " + cli.Stamp(t.ExpiresAt) + " UTC"
	}
	if limits := tokenLimits(t.Token); limits != "" {
		what += ", " + cli.Clean(limits)
	}
	if t.UsesLeft != nil {
		what += fmt.Sprintf(", for %d node(s)", *t.UsesLeft)
	}
	a.Note("%s; it is not shown again", what)
}

func tokenListCmd(a *cli.App) *cobra.Command {
	var personal bool
	c := &cobra.Command{
		Use: "list", Short: "List tokens, without their secrets", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast token list\n  holdfast token list --personal",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.TokenList, error) {
			if personal {
				return cl.PersonalTokens(ctx)
			}
			l, err := cl.Tokens(ctx)
			if userIsForbidden(a, err) {
				err = fmt.Errorf("%w\nFor your own, run 'holdfast token list --personal'", err)
			}
			return l, err
		}, func(l *client.TokenList) {
			head := []string{"ID", "ROLE", "NAME", "CREATED", "EXPIRES", "USES LEFT"}
			if slices.ContainsFunc(l.Tokens, func(k client.Token) bool { return k.UseCount > 0 || tokenLimits(k) != "" }) {
				head = append(head, "REQUESTS", "LAST USED", "LIMITS")
			}
			columns, hasCreators := len(head), slices.ContainsFunc(l.Tokens, func(k client.Token) bool { return k.CreatedBy != "" })
			if hasCreators {
				head = append(head, "CREATED BY")
			}
			if slices.ContainsFunc(l.Tokens, func(k client.Token) bool { return k.Suspended != "" }) {
				head = append(head, "SUSPENDED") // such a token has a creator
			}
			t := a.Table(head...)
			for _, k := range l.Tokens {
				uses := ""
				if k.UsesLeft != nil {
					uses = fmt.Sprint(*k.UsesLeft)
				}
				cells := []string{k.ID, tokenRole(k), k.Name, cli.Stamp(&k.CreatedAt), cli.Stamp(k.ExpiresAt), uses, fmt.Sprint(k.UseCount), cli.Stamp(k.LastUsedAt), tokenLimits(k)}
				t.Row(append(cells[:columns], tokenCreator(k), k.Suspended)[:len(head)]...)
			}
			t.PrintThings(a.Out)
		}),
	}
	c.Flags().BoolVar(&personal, "personal", false, "only your personal tokens, which needs no role")
	return c
}

func tokenRevokeCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "revoke TOKEN-ID...", Short: "Revoke tokens immediately, and list what they leave behind", Args: cli.SomeIDs, Aliases: []string{"rm"},
		Long: "Revoke tokens immediately. The keys, join tokens and invitations that they issued are\n" +
			"suspended, except the key that makes this call and those of the first admin token.\n" +
			"--stop revokes all of them, and stops their work, which otherwise goes on." + narrowingHelp,
		Example: "  holdfast token revoke k7m2qx4t9a\n  holdfast token revoke k7m2qx4t9a --stop",
		ValidArgsFunction: func(c *cobra.Command, given []string, _ string) ([]string, cobra.ShellCompDirective) {
			return a.Complete(c, given, func(ctx context.Context, cl *client.Client) (map[string]string, error) {
				l, err := cl.Tokens(ctx)
				if err != nil {
					return nil, err
				}
				out := map[string]string{}
				for _, t := range l.Tokens {
					out[t.ID] = t.Role + " " + t.Name
				}
				return out, nil
			})
		},
	}
	stop, options := stopFlag(c), transferKeysFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.With(func(cl *client.Client) error {
			return a.Each(args, func(given string) error {
				return revokeToken(c.Context(), a, cl, ownerOf(a, "token", given), *stop, options())
			})
		})
	}
	return c
}

func revokeToken(ctx context.Context, a *cli.App, cl *client.Client, token owner, stop bool, options []client.CallOption) error {
	var left *client.Leftovers
	if !stop {
		left = token.remaining(ctx, a, cl) // first, because the token may be the caller's
	}
	var notice string
	err := cl.RevokeToken(client.WithNotice(ctx, func(text string) { notice = text }), token.name, options...)
	if client.HasCode(err, client.CodeForbidden) { // it may be the caller's personal token
		if own := cl.RevokePersonalToken(ctx, token.name); !client.IsNotFound(own) {
			err = own
		}
	}
	if client.IsNotFound(err) && (stop || left != nil && len(left.Items) > 0) {
		return fmt.Errorf("%w\nIf it was revoked earlier, run %s", err, token.command("leftovers", "--stop"))
	}
	if err != nil {
		return err
	}
	if a.JSON {
		if err := a.EmitLine(map[string]string{"revoked": token.name}); err != nil {
			return err
		}
	}
	a.Say("%s  revoked", token.name)
	if stop {
		if left, err = token.visit(ctx, cl, true); err != nil {
			return fmt.Errorf("%s is revoked, but: %w\nRun %s", token, err, token.command("leftovers", "--stop"))
		}
	} else if notice != "" {
		a.WarnIfAny(notice)
		left = cmp.Or(token.remaining(ctx, a, cl), left) // its keys have changed
	}
	if left == nil {
		return nil
	}
	if stop && left.Unknown {
		a.Warn("nothing belongs to %s; if it was a personal token, its work is its user's: see 'holdfast user leftovers NAME'", token)
	}
	left.Unknown = false // it has just been found
	a.NoteLeftovers(left.Items)
	return token.summarize(a, left, stop)
}

// tokenID is the ID of a token, also for who has the whole token at hand, as one who
// has just found it where it should not be: its secret goes nowhere.
func tokenID(given string) string {
	parts := strings.Split(given, "_")
	if len(parts) == 3 && parts[0] == "hf" {
		return parts[1]
	}
	return given
}
