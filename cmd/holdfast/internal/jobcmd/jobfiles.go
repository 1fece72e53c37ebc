package jobcmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/download"
)

func JobFilesCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "files ID", Short: "Download a job's outputs", Args: cli.ExactArgs(1),
		Long: `Download the outputs of a job's succeeded tasks into DIR/STEP, or DIR/STEP/KEY or
DIR/STEP/INDEX for an array. STEP is left out if there is only one, or with --step.

If the job, or the step with --step, has not succeeded, or if outputs have expired,
the command downloads what there is and exits with 1.

Files of the same names are overwritten. If that would replace only a part of an
earlier run's outputs, the command stops and changes nothing. --replace deletes the
rest, and --merge keeps it. Only unchanged files from an earlier download are ever deleted.`,
		Example: "  holdfast job files j12 --to results\n  holdfast job files j13 --to results --replace",
	}
	var o download.Options
	c.Flags().StringVar(&o.Dir, "to", "", "`directory` to download into (default the job's ID)")
	c.Flags().BoolVar(&o.Replace, "replace", false, "delete the unchanged files that earlier downloads of these steps have left")
	c.Flags().BoolVar(&o.Merge, "merge", false, "keep an earlier run's outputs beside those that replace a part of them")
	return onJobStep(a, c, func(ctx context.Context, cl *client.Client, j *client.Job, step string) error {
		if o.Replace && o.Merge {
			return cli.Usagef("--replace and --merge cannot be combined")
		}
		o.Dir, o.Step = cmp.Or(o.Dir, j.ID), step
		files, err := jobFiles(ctx, a, cl, j, o)
		if err != nil {
			return err
		}
		warnAboutJob(a, j)
		missing := 0
		for _, s := range o.Steps(j) {
			missing += s.Tasks.Total - s.Tasks.Succeeded
		}
		result := map[string]any{"folder": o.Dir, "files": files, "missing_tasks": missing}
		if err := a.Emit(result, func() { a.Say("%s: %d files", o.Dir, files) }); err != nil {
			return err
		}
		if why := o.WhyIncomplete(j); why != "" {
			return fmt.Errorf("%s is incomplete: %s%s", o.Dir, why, nameGaps(ctx, cl, j, o))
		}
		return nil
	})
}

// nameGaps returns a sentence with the first tasks that have not succeeded, or "" if none can be listed.
func nameGaps(ctx context.Context, cl *client.Client, j *client.Job, o download.Options) string {
	var gaps []download.Gap
	filter := client.JobTaskFilter{Step: o.Step, States: []string{"queued", "running", "failed", "cancelled", "expired"}}
	for t, err := range cl.FindJobTasks(ctx, j.ID, filter) {
		if err != nil || len(gaps) == download.MaxNamedGaps { // the rest are counted
			break
		}
		gaps = append(gaps, download.Gap{Name: taskLabel(t), State: t.State})
	}
	if len(gaps) == 0 {
		return ""
	}
	return ". It lacks " + download.NameGaps(gaps, o.CountGaps(j))
}

// jobFiles downloads the outputs of succeeded tasks, and returns the number of files.
func jobFiles(ctx context.Context, a *cli.App, cl *client.Client, j *client.Job, o download.Options) (int64, error) {
	plan, err := download.PlanJob(ctx, cl, j, o)
	if err != nil {
		return 0, err
	}
	meter := taskio.DownloadMeter(a, plan.Bytes())
	result, err := plan.Run(ctx, meter, a.CachePath("downloads"))
	meter.Clear()
	if result.RecordErr != nil && o.Replace {
		a.Warn("a later --replace cannot delete these files, because their download cannot be recorded: %v", result.RecordErr)
	}
	if len(result.Deleted) > 0 {
		a.Note("deleted %d file(s) of earlier downloads, starting with %s", len(result.Deleted), cli.Clean(result.Deleted[0]))
	}
	return result.Files, err
}
