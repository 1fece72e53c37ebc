package backupcmd

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// restoreFlags are those of every command that restores the cluster's state.
type restoreFlags struct {
	yes, dryRun, takeOver bool
	only                  onlyFlags
	source                source // set once the backup is open
}

func (r *restoreFlags) add(f *pflag.FlagSet) {
	f.BoolVarP(&r.yes, "yes", "y", false, "skip the confirmation prompt")
	f.BoolVar(&r.dryRun, "dry-run", false, "show what would come back, and change nothing")
	f.BoolVar(&r.takeOver, "take-over", false, "the original has stopped for good: run its work, and use its buckets and alert sinks")
	r.only.add(f)
}

type dryRunReport struct {
	*client.RestorePreview
	lackingList
}

// reviewRestore shows what restoring state would change, and reports whether to go on. If the
// cluster is not new, the error is one for client.IsClusterInUse, except in a dry run.
func reviewRestore(ctx context.Context, a *cli.App, cl *client.Client, flags restoreFlags, name string, state io.ReadSeeker) (bool, error) {
	if flags.dryRun {
		preview, err := cl.PreviewRestore(ctx, state)
		if err != nil {
			return false, err
		}
		lacking := flags.source.findLacking(ctx, a, cl, state)
		err = a.Emit(dryRunReport{preview, lacking}, func() {
			printPreview(a.Out, preview)
			lacking.print(a.Out)
			if preview.Refusal != "" {
				fmt.Fprintf(a.Out, "Without --only, the restore would be refused: %s.\n", cli.Clean(preview.Refusal))
			}
		})
		warnOfNamesakes(a, preview)
		return false, err
	}
	preview, err := cl.PreviewRestore(ctx, state)
	switch {
	case err != nil && flags.yes: // the server decides again when it restores
		a.Warn("Could not list what the restore changes: %s", cli.Clean(err.Error()))
		return true, nil
	case err != nil:
		return false, err
	case preview.Refusal != "":
		flags.source.findLacking(ctx, a, cl, state).print(a.Err)
		return false, &client.Problem{
			Type: client.ProblemPrefix + client.CodeConflict, Title: "Conflict", Status: http.StatusConflict, Reason: client.ReasonClusterInUse, Detail: preview.Refusal,
		}
	}
	warnOfNamesakes(a, preview)
	err = a.Confirm(flags.yes, func() (string, error) {
		printPreview(a.Err, preview)
		cluster, err := a.ThisCluster()
		return fmt.Sprintf("Restore %s into %s?", name, cluster), err
	})
	return err == nil, err
}

func warnOfNamesakes(a *cli.App, p *client.RestorePreview) {
	for _, c := range p.Changes {
		if c.Kind == "namesakes" {
			a.Warn("%d admin(s) get the role bindings and work of the user with their name in the backup: %s.\n"+
				"If that was another person, restore as an admin with another name.", c.Count, cli.Clean(strings.Join(c.Names, ", ")))
		}
	}
}

func printPreview(w io.Writer, p *client.RestorePreview) {
	fmt.Fprintf(w, "The backup has the state of %s.\n", cli.Stamp(&p.SavedAt))
	if p.Repeated {
		fmt.Fprintln(w, repeatedNote)
	}
	byEffect := map[string][]client.RestoreChange{}
	for _, c := range p.Changes {
		byEffect[c.Effect] = append(byEffect[c.Effect], c)
	}
	printChanges(w, "Removed", byEffect["removed"])
	printChanges(w, "Added", byEffect["added"])
}

func printChanges(w io.Writer, heading string, changes []client.RestoreChange) {
	if len(changes) > 0 {
		fmt.Fprintf(w, "%s:\n", heading)
	}
	for _, c := range changes {
		printChange(w, c)
	}
}

func printChange(w io.Writer, c client.RestoreChange) {
	line := fmt.Sprintf("  %s (%d)", c.Kind, c.Count)
	if len(c.Names) > 0 {
		line += ": " + strings.Join(c.Names, ", ")
		if more := c.Count - len(c.Names); more > 0 {
			line += fmt.Sprintf(" and %d more", more)
		}
	}
	fmt.Fprintln(w, cli.Clean(line))
}
