package secretcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// replacement is what the commands that give secrets new values share.
type replacement struct {
	stop  *bool
	names []string
	work  *client.SecretWork
}

// reportWork makes a command say, after its own output, which work its new values concern.
// Its RunE must call record.
func (r *replacement) reportWork(a *cli.App, c *cobra.Command) {
	r.stop = c.Flags().Bool("stop-leavers", false, "then stop the work that names the secret, but whose owner has left or lost the right to it")
	change := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := change(c, args); err != nil {
			return err
		}
		if !*r.stop {
			noteWork(a, r.work)
			return nil
		}
		return a.With(func(cl *client.Client) error { return r.stopLeavers(c.Context(), a, cl) })
	}
}

func (r *replacement) record(info *client.SecretInfo, err error) (*client.SecretInfo, error) {
	if err == nil {
		r.names, r.work = []string{info.Name}, info.Work
	}
	return info, err
}

func (r *replacement) recordAll(list *client.SecretList, err error) (*client.SecretList, error) {
	if err == nil {
		r.work = list.Work
		for _, info := range list.Secrets {
			r.names = append(r.names, info.Name)
		}
	}
	return list, err
}

func (r *replacement) stopLeavers(ctx context.Context, a *cli.App, cl *client.Client) error {
	l, err := cl.StopSecretLeavers(ctx, r.names...)
	if err != nil {
		return fmt.Errorf("the new value is stored, but: %w", err)
	}
	a.NoteLeftovers(l.Items)
	a.WarnOfFailures(l)
	if l.Failed > 0 {
		return fmt.Errorf("the new value is stored, but %d could not be stopped: ask an admin to run 'holdfast user leftovers'", l.Failed)
	}
	if len(l.Items) > 0 {
		a.Note("stopped %s", cli.CountKinds(l.Counts))
	}
	if r.work != nil && len(r.work.Holders.Counts) > 0 {
		holders := r.work.Holders
		listed := len(holders.Items)
		holders.Items = slices.DeleteFunc(holders.Items, func(holder client.Leftover) bool {
			return slices.ContainsFunc(l.Items, func(stopped client.Leftover) bool { return stopped.Kind == holder.Kind && stopped.ID == holder.ID })
		})
		holders.Counts["workspace"] -= listed - len(holders.Items)
		noteHolders(a, holders)
	}
	return nil
}

func noteWork(a *cli.App, work *client.SecretWork) {
	if work == nil {
		return
	}
	if leavers := work.Leavers; len(leavers.Counts) > 0 {
		a.NoteLeftovers(leavers.Items)
		a.Warn("the secret is named by %s whose owners have left or lost the right to it. Such work goes on using a key that it cannot read, "+
			"and waits for a value that its owner may not read. Transfer it, or set the secret with --stop-leavers", cli.CountKinds(leavers.Counts))
	}
	noteHolders(a, work.Holders)
}

func noteHolders(a *cli.App, holders client.Leftovers) {
	if holders.Counts["workspace"] > 0 {
		a.NoteLeftovers(holders.Items)
		a.Note("%s may still hold an earlier value; 'holdfast workspace stop --files-only NAME' ends their processes", cli.CountKinds(holders.Counts))
	}
}
