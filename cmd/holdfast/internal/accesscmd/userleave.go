package accesscmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

const leftoversHelp = `The API tokens and invitations that a user created keep working without them, as do
their schedules, jobs, tasks and workspaces, and those of their tokens. --stop revokes,
pauses, cancels and stops all of these. It deletes no files.`

func stopFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("stop", false, "also stop the tokens, invitations, schedules, jobs, tasks and workspaces left behind")
}

func userDisableCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "disable NAME", Short: "Block a user, end their sessions and list what they leave behind", Args: cli.ExactArgs(1),
		Long:    "Block a user and their personal tokens, and end their sessions.\n\n" + leftoversHelp,
		Example: "  holdfast user disable alice\n  holdfast user disable alice --stop",
	}
	stop := stopFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.With(func(cl *client.Client) error {
			u, err := cl.UpdateUser(c.Context(), args[0], client.UserUpdate{Disabled: new(true)})
			if err != nil {
				return err
			}
			return afterRemoval(c.Context(), a, cl, u.Name, *stop, removal{User: u}, func() { printUsers(a, *u) })
		})
	}
	return c
}

func userDeleteCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a user and list what they leave behind", Args: cli.ExactArgs(1), Aliases: []string{"rm"},
		Long: "Delete a user with their sessions, role bindings and personal tokens. What they own\n" +
			"passes to deleted:NAME, so a new user of that name inherits nothing.\n\n" + leftoversHelp,
		Example: "  holdfast user delete alice\n  holdfast user delete alice --stop",
	}
	yes, stop := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation on a terminal"), stopFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.With(func(cl *client.Client) error {
			err := a.Confirm(*yes || !a.InTTY, func() (string, error) {
				cluster, err := a.ThisCluster()
				return fmt.Sprintf("Delete user %s from %s?", args[0], cluster), err
			})
			if err == nil {
				err = cl.DeleteUser(c.Context(), args[0])
			}
			if err != nil {
				return err
			}
			return afterRemoval(c.Context(), a, cl, args[0], *stop, removal{Status: "deleted"}, func() { a.Say("deleted") })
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
func afterRemoval(ctx context.Context, a *cli.App, cl *client.Client, name string, stop bool, out removal, human func()) (err error) {
	if out.Leftovers, err = visitLeftovers(ctx, cl, name, stop); err != nil && stop {
		return fmt.Errorf("%s has lost access, but: %w\nRun 'holdfast user leftovers %[1]s --stop'", cli.Clean(name), err)
	}
	if err := a.Emit(out, human); err != nil {
		return err
	}
	if err != nil { // the caller may lack the right, or have just removed themselves
		a.Note("%s", cli.Clean(err.Error()))
		return nil
	}
	if l := out.Leftovers; !a.JSON && !a.Quiet && len(l.Items) > 0 {
		leftoverTable(a, l).PrintThings(a.Err)
	}
	return summarizeLeftovers(a, name, out.Leftovers, stop)
}

func visitLeftovers(ctx context.Context, cl *client.Client, name string, stop bool) (*client.Leftovers, error) {
	if stop {
		return cl.StopLeftovers(ctx, name)
	}
	return cl.Leftovers(ctx, name)
}

func userLeftoversCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "leftovers NAME", Short: "List or stop what a user leaves behind, also after their deletion", Args: cli.ExactArgs(1),
		Long: leftoversHelp, Example: "  holdfast user leftovers alice\n  holdfast user leftovers alice --stop",
	}
	stop := stopFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.With(func(cl *client.Client) error {
			l, err := visitLeftovers(c.Context(), cl, args[0], *stop)
			if err == nil {
				err = a.Emit(l, func() { leftoverTable(a, l).PrintThings(a.Out) })
			}
			if err != nil {
				return err
			}
			return summarizeLeftovers(a, args[0], l, *stop)
		})
	}
	return c
}

func leftoverTable(a *cli.App, l *client.Leftovers) *cli.Table {
	t := a.Table("KIND", "ID", "NAME", "NAMESPACE", "OWNER")
	for _, item := range l.Items {
		t.Row(item.Kind, item.ID, item.Name, item.Namespace, item.Owner)
	}
	return t
}

func summarizeLeftovers(a *cli.App, name string, l *client.Leftovers, stopped bool) error {
	name = cli.Clean(name)
	if l.InPolicy {
		a.Warn("the policy names user:%s, and would apply to a new user of that name: see 'holdfast policy show'", name)
	}
	var counts []string
	for _, kind := range slices.Sorted(maps.Keys(l.Counts)) {
		counts = append(counts, fmt.Sprintf("%d %s(s)", l.Counts[kind], cli.Clean(kind)))
	}
	for _, item := range l.Items {
		if item.Error != "" {
			a.Warn("%s", cli.Clean(item.Kind+" "+item.ID+": "+item.Error))
		}
	}
	switch all := strings.Join(counts, ", "); {
	case l.Failed > 0:
		return fmt.Errorf("%d could not be stopped: run 'holdfast user leftovers %s --stop' again", l.Failed, name)
	case all != "" && stopped:
		a.Note("stopped %s", all)
	case all != "":
		a.Note("%s leaves behind %s; to stop them, run 'holdfast user leftovers %[1]s --stop'", name, all)
	}
	return nil
}
