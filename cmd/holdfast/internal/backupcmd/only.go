package backupcmd

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/units"
)

// onlyHelp is part of the help of both commands that restore.
const onlyHelp = `A cluster in use gets single things back with --only, which adds all that it
names or nothing, and replaces nothing. --dry-run without --only lists what the
cluster lacks, with a command for each. The names are:

  user:NAME  token:ID  role:NAME  binding:NAMESPACE/ROLE/SUBJECT  namespace:NAME
  secret:, volume:, image:, workspace:, save:, template: or schedule:NAMESPACE/NAME
  job:ID  task:ID  setting:NAME  policy

A name that ends in =NEW is restored as NEW, like a single one with --as.`

// onlyFlags select a restore of single things.
type onlyFlags struct {
	client.PartialRestore
	as string

	given *pflag.FlagSet
}

func (o *onlyFlags) add(f *pflag.FlagSet) {
	o.given = f
	f.StringSliceVar(&o.Only, "only", nil, "restore only these things, such as user:alice,secret:default/DB")
	f.StringVar(&o.as, "as", "", "with --only and one thing: its new NAME or NAMESPACE/NAME; for a job or task, 'new'")
	f.StringVar(&o.Owner, "owner", "", "with --only: who gets the things whose owner is gone, or the one thing named: user:NAME, token:ID or 'nobody'")
	f.BoolVar(&o.DropGrants, "drop-grants", false, "with --only: leave out the mounts, hosts, credentials and secrets of workspaces, saves and schedules")
}

// selected is also true for an empty --only, which must not restore everything.
func (o *onlyFlags) selected() bool { return o.given != nil && o.given.Changed("only") }

func (o *onlyFlags) check() error {
	if o.given == nil {
		return nil
	}
	for _, name := range []string{"as", "owner", "drop-grants"} {
		if o.given.Changed(name) && !o.selected() {
			return cli.Usagef("--%s needs --only", name)
		}
	}
	for _, name := range []string{"take-over", "content-only"} {
		if o.given.Changed(name) && o.selected() {
			return cli.Usagef("--only cannot be combined with --%s", name)
		}
	}
	switch {
	case o.selected() && len(o.Only) == 0:
		return cli.Usagef("--only names nothing: --dry-run without it lists what the cluster lacks")
	case o.given.Changed("as") && (o.as == "" || len(o.Only) != 1):
		return cli.Usagef("--as takes the new name of one thing: to rename several, write each in --only as NAME=NEW")
	}
	return nil
}

func (o *onlyFlags) request(dryRun, allowIncomplete bool) client.PartialRestore {
	req := o.PartialRestore
	req.DryRun, req.AllowIncomplete = dryRun, allowIncomplete
	if o.as != "" {
		req.Only = []string{req.Only[0] + "=" + o.as}
	}
	if req.Owner != "" && req.Owner != client.OwnerNobody && !strings.Contains(req.Owner, ":") {
		req.Owner = "user:" + req.Owner
	}
	return req
}

// restoreFromSnapshot has no content to send, so it gets by with what the cluster still has.
func restoreFromSnapshot(ctx context.Context, a *cli.App, cl *client.Client, state io.ReadSeeker, req client.PartialRestore) error {
	out, err := cl.RestoreThings(ctx, state, req)
	if err != nil {
		return err
	}
	if len(out.Missing) > 0 {
		return fmt.Errorf("nothing was restored: the cluster lacks %s of the files, and a snapshot has none.\n"+
			"Use 'holdfast backup restore', or pass --allow-incomplete to restore a job or a namespace without them", units.FormatSize(out.MissingBytes))
	}
	return printRestored(a, out)
}

func printRestored(a *cli.App, out *client.RestoredThings) error {
	out.Missing = nil
	for _, note := range out.Notes {
		a.Warn("%s", cli.Clean(note))
	}
	return a.Emit(out, func() {
		verb := "restored"
		if !out.Done {
			verb = "would restore"
		}
		for _, t := range out.Things {
			switch {
			case t.Text != "":
				printForAdmin(a, t)
			case t.PartOf == "":
				a.Say("%s %s", verb, describeRestored(t))
			}
			if namespace, whole := strings.CutPrefix(t.Name, "namespace:"); whole {
				printParts(a, out.Things, namespace)
			}
		}
		if out.MissingBytes > 0 {
			a.Say("would copy %s of content", units.FormatSize(out.MissingBytes))
		}
	})
}

func describeRestored(t client.RestoredThing) string {
	text := t.Name
	if t.As != "" {
		text += " as " + t.As
	}
	if t.Owner != "" {
		text += ", owned by " + t.Owner
	}
	return cli.Clean(text)
}

// printParts lists what comes with a namespace.
func printParts(a *cli.App, things []client.RestoredThing, namespace string) {
	const mostOfAKind = 100
	counts := map[string]int{}
	for _, t := range things {
		if t.PartOf != namespace {
			continue
		}
		kind, _, _ := strings.Cut(t.Name, ":")
		counts[kind]++
		if counts[kind] <= mostOfAKind {
			a.Say("  %s", describeRestored(t))
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		if more := counts[kind] - mostOfAKind; more > 0 {
			a.Say("  and %d more %ss, which --json lists", more, kind)
		}
	}
}

// printForAdmin prints a setting as the command that sets it, and the policy as a file for 'policy set'.
func printForAdmin(a *cli.App, t client.RestoredThing) {
	if name, isSetting := strings.CutPrefix(t.Name, "setting:"); isSetting {
		a.Note("%s was not changed. This command sets the backup's value:", cli.Clean(t.Name))
		words := slices.Concat([]string{"holdfast", "settings", "set"}, a.ConnectionFlags(), []string{name, t.Text})
		fmt.Fprintln(a.Out, shellLine(words))
		return
	}
	a.Note("The policy was not changed. Save the backup's rules in a file, review them, and run 'holdfast policy set FILE':")
	for line := range strings.Lines(t.Text) {
		fmt.Fprintln(a.Out, cli.Clean(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "  ")))
	}
}

func shellLine(words []string) string {
	var quoted []string
	for _, word := range words {
		quoted = append(quoted, cli.ShellWord(word))
	}
	return cli.Clean(strings.Join(quoted, " "))
}
