package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
)

const leftoversHelp = `The API tokens and invitations that a user created keep working without them, as do
their schedules, jobs, tasks and workspaces, and those of their tokens. --stop revokes,
pauses, cancels and stops all of these. It deletes no files.`

func stopFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("stop", false, "also stop the tokens, invitations, schedules, jobs, tasks and workspaces left behind")
}

func (a *app) userDisableCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "disable NAME", Short: "Block a user, end their sessions and list what they leave behind", Args: exactArgs(1),
		Long:    "Block a user and their personal tokens, and end their sessions.\n\n" + leftoversHelp,
		Example: "  holdfast user disable alice\n  holdfast user disable alice --stop",
	}
	stop := stopFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.with(func(cl *client.Client) error {
			u, err := cl.UpdateUser(c.Context(), args[0], client.UserUpdate{Disabled: new(true)})
			if err != nil {
				return err
			}
			return a.afterRemoval(c.Context(), cl, u.Name, *stop, removal{User: u}, func() { a.printUsers(*u) })
		})
	}
	return c
}

func (a *app) userDeleteCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a user and list what they leave behind", Args: exactArgs(1), Aliases: []string{"rm"},
		Long: "Delete a user with their sessions, role bindings and personal tokens. What they own\n" +
			"passes to deleted:NAME, so a new user of that name inherits nothing.\n\n" + leftoversHelp,
		Example: "  holdfast user delete alice\n  holdfast user delete alice --stop",
	}
	yes, stop := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation on a terminal"), stopFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.with(func(cl *client.Client) error {
			err := a.confirm(*yes || !a.inTTY, func() (string, error) {
				cluster, err := a.thisCluster()
				return fmt.Sprintf("Delete user %s from %s?", args[0], cluster), err
			})
			if err == nil {
				err = cl.DeleteUser(c.Context(), args[0])
			}
			if err != nil {
				return err
			}
			return a.afterRemoval(c.Context(), cl, args[0], *stop, removal{Status: "deleted"}, func() { a.say("deleted") })
		})
	}
	return c
}

// removal is the JSON output of disable and delete.
type removal struct {
	*client.User
	Status    string            `json:"status,omitempty"`
	Leftovers *client.Leftovers `json:"leftovers,omitempty"`
}

// afterRemoval lists or stops a user's leftovers. The list goes to standard error, so
// that standard output has only the result of the removal.
func (a *app) afterRemoval(ctx context.Context, cl *client.Client, name string, stop bool, out removal, human func()) (err error) {
	if out.Leftovers, err = visitLeftovers(ctx, cl, name, stop); err != nil && stop {
		return fmt.Errorf("%s has lost access, but: %w\nRun 'holdfast user leftovers %[1]s --stop'", clean(name), err)
	}
	if err := a.emit(out, human); err != nil {
		return err
	}
	if err != nil { // the caller may lack the right, or have just removed themselves
		a.note("%s", clean(err.Error()))
		return nil
	}
	if l := out.Leftovers; !a.json && !a.quiet && len(l.Items) > 0 {
		a.leftoverTable(l).printThings(a.err)
	}
	return a.summarizeLeftovers(name, out.Leftovers, stop)
}

func visitLeftovers(ctx context.Context, cl *client.Client, name string, stop bool) (*client.Leftovers, error) {
	if stop {
		return cl.StopLeftovers(ctx, name)
	}
	return cl.Leftovers(ctx, name)
}

func (a *app) userLeftoversCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "leftovers NAME", Short: "List or stop what a user leaves behind, also after their deletion", Args: exactArgs(1),
		Long: leftoversHelp, Example: "  holdfast user leftovers alice\n  holdfast user leftovers alice --stop",
	}
	stop := stopFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.with(func(cl *client.Client) error {
			l, err := visitLeftovers(c.Context(), cl, args[0], *stop)
			if err == nil {
				err = a.emit(l, func() { a.leftoverTable(l).printThings(a.out) })
			}
			if err != nil {
				return err
			}
			return a.summarizeLeftovers(args[0], l, *stop)
		})
	}
	return c
}

func (a *app) leftoverTable(l *client.Leftovers) *table {
	t := a.table("KIND", "ID", "NAME", "NAMESPACE", "OWNER")
	for _, item := range l.Items {
		t.row(item.Kind, item.ID, item.Name, item.Namespace, item.Owner)
	}
	return t
}

func (a *app) summarizeLeftovers(name string, l *client.Leftovers, stopped bool) error {
	name = clean(name)
	if l.InPolicy {
		a.warn("the policy names user:%s, and would apply to a new user of that name: see 'holdfast policy show'", name)
	}
	var counts []string
	for _, kind := range slices.Sorted(maps.Keys(l.Counts)) {
		counts = append(counts, fmt.Sprintf("%d %s(s)", l.Counts[kind], clean(kind)))
	}
	for _, item := range l.Items {
		if item.Error != "" {
			a.warn("%s", clean(item.Kind+" "+item.ID+": "+item.Error))
		}
	}
	switch all := strings.Join(counts, ", "); {
	case l.Failed > 0:
		return fmt.Errorf("%d could not be stopped: run 'holdfast user leftovers %s --stop' again", l.Failed, name)
	case all != "" && stopped:
		a.note("stopped %s", all)
	case all != "":
		a.note("%s leaves behind %s; to stop them, run 'holdfast user leftovers %[1]s --stop'", name, all)
	}
	return nil
}
