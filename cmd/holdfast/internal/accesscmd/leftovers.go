package accesscmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// owner is a user or a token whose leftovers a command is about.
type owner struct {
	kind, name string // "user" or "token", which is also its command
	namespace  string // only from the flag: that of a profile must not hide anything
}

func ownerOf(a *cli.App, kind, name string) owner {
	if kind == "token" {
		name = tokenID(name)
	}
	return owner{kind, name, a.Conn.Namespace}
}

func (o owner) query() client.LeftoverQuery {
	return client.LeftoverQuery{Owner: o.kind + ":" + o.name, OnlyNamespace: o.namespace}
}

// visit lists or stops the leftovers.
func (o owner) visit(ctx context.Context, cl *client.Client, stop bool) (*client.Leftovers, error) {
	if stop {
		return cl.StopOwned(ctx, o.query())
	}
	return cl.ListOwned(ctx, o.query())
}

// command returns a command line about the owner, for advice.
func (o owner) command(verb, flags string) string {
	if o.namespace != "" {
		flags += " --namespace " + o.namespace
	}
	return "'" + cli.Clean(strings.Join(strings.Fields(fmt.Sprintf("holdfast %s %s %s %s", o.kind, verb, o.name, flags)), " ")) + "'"
}

func (o owner) String() string {
	if o.kind == "token" {
		return "token " + cli.Clean(o.name)
	}
	return cli.Clean(o.name)
}

// warnOfGaps says what a response may be mistaken to cover.
func (o owner) warnOfGaps(a *cli.App, l *client.Leftovers) {
	if l.Unknown {
		a.Warn("the cluster knows no %s %q, and nothing belongs to one: check the spelling with 'holdfast %[1]s list'", o.kind, o.name)
	}
	if l.InPolicy {
		a.Warn("the policy names user:%s, and would apply to a new user of that name: see 'holdfast policy show'", o)
	}
	if l.Elsewhere > 0 {
		a.Warn("%s has %d more outside namespace %s: omit --namespace to include them", o, l.Elsewhere, cli.Clean(l.Namespace))
	} else if l.Namespace != "" && o.namespace == "" {
		a.Note("your role covers only namespace %s", cli.Clean(l.Namespace))
	}
	a.WarnOfFailures(l)
}

// summarize follows the table of l.Items.
func (o owner) summarize(a *cli.App, l *client.Leftovers, stopped bool) error {
	a.NoteLeftovers(l.Kept)
	o.warnOfGaps(a, l)
	all := cli.CountKinds(l.Counts)
	switch {
	case l.Failed > 0:
		return fmt.Errorf("%d could not be stopped: run %s again", l.Failed, o.command("leftovers", "--stop"))
	case all != "" && stopped:
		a.Note("stopped %s", all)
	case all != "":
		a.Note("%s leaves behind %s; to stop them, run %s", o, all, o.command("leftovers", "--stop"))
	}
	o.adviseOnSuspended(a, l)
	o.adviseOnKept(a, l)
	return nil
}

func (o owner) adviseOnSuspended(a *cli.App, l *client.Leftovers) {
	var kinds []string
	for _, item := range l.Items {
		if item.Suspended != "" && !item.Personal && !slices.Contains(kinds, item.Kind) {
			kinds = append(kinds, item.Kind)
		}
	}
	if len(kinds) > 0 {
		a.Note("to make the suspended ones work again, run %s", o.command("transfer", "--to OWNER --kind "+strings.Join(kinds, ",")))
	}
}

// adviseOnSuspendedKey follows a command that leaves a key suspended, although it may have been meant to end that.
func adviseOnSuspendedKey(a *cli.App, t client.Token) {
	if t.Suspended == "" || t.Personal { // no transfer moves a personal token
		return
	}
	issuer := owner{kind: "user", name: strings.TrimPrefix(t.CreatedBy, "user:")} // 'user transfer' takes deleted:NAME too
	if id, isToken := strings.CutPrefix(t.CreatedBy, "token:"); isToken {
		issuer = owner{kind: "token", name: id}
	}
	advice := issuer.command("transfer", "--to OWNER --kind token --id "+t.ID)
	a.Warn("token %s is still suspended, because %s; to make it work again, run %s", cli.Clean(t.ID), cli.Clean(t.Suspended), advice)
}

// adviseIfSuspended is adviseOnSuspendedKey for an owner that may be a key.
func (o owner) adviseIfSuspended(ctx context.Context, a *cli.App, cl *client.Client) {
	if o.kind != "token" || !cli.May(ctx, cl, "list-tokens") {
		return
	}
	l, err := cl.Tokens(ctx)
	if err != nil {
		return // the command has done its own work
	}
	for _, t := range l.Tokens {
		if t.ID == o.name {
			adviseOnSuspendedKey(a, t)
		}
	}
}

// adviseOnKept offers a transfer only for what can change its owner.
func (o owner) adviseOnKept(a *cli.App, l *client.Leftovers) {
	listed, bound, movable := map[string]int{}, map[string]int{}, map[string]int{}
	for _, item := range l.Kept {
		listed[item.Kind]++
		if item.HostAccount {
			bound[item.Kind]++
		}
	}
	for kind, count := range listed {
		if bound[kind] < count {
			movable[kind] = l.KeptCounts[kind] - bound[kind]
		}
	}
	if len(movable) > 0 {
		a.Note("%s still owns %s; to pass them on, run %s", o, cli.CountKinds(movable), o.command("transfer", "--to OWNER"))
	}
	if len(bound) > 0 {
		a.Note("nobody can take over the work with a host account (%s): delete it, and have its successor submit it again", cli.CountKinds(bound))
	}
}

// remaining returns all that the owner has in the caller's sight, or nil. It is for a command
// that has other work, so a failure is only noted.
func (o owner) remaining(ctx context.Context, a *cli.App, cl *client.Client) *client.Leftovers {
	if a.Quiet || !cli.May(ctx, cl, "list-owned") {
		return nil
	}
	l, err := cl.ListOwned(ctx, o.query())
	if err != nil {
		a.Note("%s", cli.Clean(err.Error()))
	}
	return l
}

// noteRemaining follows a command that has reduced what a user may do. It reports whether the caller could look.
func noteRemaining(ctx context.Context, a *cli.App, cl *client.Client, user owner) bool {
	l := user.remaining(ctx, a, cl)
	if l == nil {
		return false
	}
	a.NoteLeftovers(append(l.Items, l.Kept...))
	if len(l.Items) > 0 {
		a.Note("%s still has %s; to stop them, run %s", user, cli.CountKinds(l.Counts), user.command("leftovers", "--stop"))
	}
	hasPersonal := slices.ContainsFunc(l.Items, func(item client.Leftover) bool { return item.Personal })
	if hasPersonal && user.kind == "user" {
		state := "are suspended"
		if slices.ContainsFunc(l.Items, func(item client.Leftover) bool { return item.Personal && item.Suspended == "" }) {
			state = "keep working"
		}
		a.Note("their personal tokens %s; 'holdfast user sign-out %s' ends them, and stops no work", state, user)
	}
	user.adviseOnSuspended(a, l)
	return true
}

// notePersonalTokens follows a change to the caller's own account.
func notePersonalTokens(ctx context.Context, a *cli.App, cl *client.Client) {
	l, err := cl.PersonalTokens(ctx)
	if err != nil {
		return // the change may have ended this session
	}
	var ids []string
	for _, t := range l.Tokens {
		if t.ExpiresAt == nil || time.Now().Before(*t.ExpiresAt) {
			ids = append(ids, strings.TrimSpace(t.ID+" "+t.Name))
		}
	}
	if len(ids) > 0 {
		a.Note("your personal tokens keep working (%s); to end one, run 'holdfast token revoke ID'", cli.Clean(strings.Join(ids, ", ")))
	}
}

const narrowingHelp = "\n\nEvery namespace is covered, unless you pass --namespace. That of a profile does not count."

// listLeftovers is the RunE of the commands that list or stop one owner's leftovers.
func listLeftovers(a *cli.App, kind string, stop *bool) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		return a.With(func(cl *client.Client) error {
			o := ownerOf(a, kind, args[0])
			l, err := o.visit(c.Context(), cl, *stop)
			if err == nil {
				err = a.Emit(l, func() { a.LeftoverTable(l.Items).PrintThings(a.Out) })
			}
			if err != nil {
				return err
			}
			return o.summarize(a, l, *stop)
		})
	}
}

func tokenLeftoversCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "leftovers TOKEN-ID", Short: "List or stop what a token leaves behind, also after its revocation", Args: cli.ExactArgs(1),
		Long: "The keys and invitations that a token issued are suspended when it is revoked. The\n" +
			"schedules, jobs, tasks and workspaces of all of them remain. --stop revokes, pauses,\n" +
			"cancels and stops these. It deletes no files, and does not revoke the token itself." + narrowingHelp,
		Example: "  holdfast token leftovers k7m2qx4t9a\n  holdfast token leftovers k7m2qx4t9a --stop",
	}
	c.RunE = listLeftovers(a, "token", stopFlag(c))
	return c
}

func transferCmd(a *cli.App, kind, argument, example string) *cobra.Command {
	var req client.LeftoverTransfer
	c := &cobra.Command{
		Use: "transfer " + argument, Short: "Give all that a " + kind + " owns to another user or token", Args: cli.ExactArgs(1), Example: example,
		Long: "Give the volumes, images, templates, schedules, jobs, workspaces, saves and tasks of a\n" + kind +
			` to another owner, who must be allowed to run that work. Workspaces are stopped
first. The work then runs with the new owner's rights, so transfer only what you trust.
A finished job goes only if --id names it.

What its revoked, suspended and expired keys own goes too. A key that works keeps its own.
Only --kind token or --kind invitation transfers the keys themselves. They then keep
working, or work again, although their earlier issuer has seen their secrets.` + narrowingHelp,
	}
	c.Flags().StringVar(&req.To, "to", "", "the new owner: user:NAME or token:ID")
	c.Flags().StringSliceVar(&req.Kinds, "kind", nil, "only this kind, such as volume or schedule (repeatable)")
	c.Flags().StringSliceVar(&req.IDs, "id", nil, "only the entry with this ID in the list of leftovers (repeatable)")
	_ = c.MarkFlagRequired("to")
	c.RunE = func(c *cobra.Command, args []string) error {
		o := ownerOf(a, kind, args[0])
		toKind, name, _ := strings.Cut(req.To, ":")
		if toKind != "user" && toKind != "token" || name == "" {
			return cli.Usagef("--to: want user:NAME or token:ID")
		}
		req.Owner, req.OnlyNamespace, req.To = o.query().Owner, o.namespace, ownerOf(a, toKind, name).query().Owner
		return a.With(func(cl *client.Client) error {
			l, err := cl.TransferOwned(c.Context(), req)
			if err != nil {
				return err
			}
			moved := slices.DeleteFunc(slices.Clone(l.Items), func(item client.Leftover) bool { return item.Error != "" })
			if err := a.Emit(l, func() { a.LeftoverTable(moved).PrintThings(a.Out) }); err != nil {
				return err
			}
			o.warnOfGaps(a, l)
			o.adviseIfSuspended(c.Context(), a, cl)
			switch {
			case l.Failed > 0:
				return fmt.Errorf("%d could not be transferred, and the rest was: remove the cause, and run the command again", l.Failed)
			case len(l.Items) == 0:
				a.Warn("nothing was transferred: see %s", o.command("leftovers", ""))
			default:
				a.Note("transferred %s to %s", cli.CountKinds(l.Counts), cli.Clean(req.To))
			}
			noteRemaining(c.Context(), a, cl, o)
			return nil
		})
	}
	return c
}
