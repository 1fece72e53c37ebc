package jobcmd

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
)

func ScheduleCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "schedule", Short: "Run jobs periodically", Aliases: []string{"schedules"},
		Long: `A schedule submits a job at each tick of a cron expression, in the name of whoever
created it. 'holdfast job list --schedule NAME' shows its jobs.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(scheduleWriteCmd(a, false), scheduleWriteCmd(a, true), &cobra.Command{
		Use: "get NAME", Short: "Show a schedule and what it runs", Args: cli.ExactArgs(1), Example: "  holdfast schedule get nightly",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.ScheduleDetails, error) {
			return cl.Schedule(ctx, args[0])
		}, func(s *client.ScheduleDetails) { showSchedule(a, s) }),
	}, &cobra.Command{
		Use: "run NAME", Short: "Submit a schedule's job now and print its ID", Args: cli.ExactArgs(1), Example: "  holdfast attach $(holdfast schedule run nightly)",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Job, error) {
			return cl.RunSchedule(ctx, args[0])
		}, func(j *client.Job) { fmt.Fprintln(a.Out, j.ID) }),
	}, &cobra.Command{
		Use: "list", Short: "List schedules with their next and latest ticks", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast schedule list",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.ScheduleList, error) {
			return cl.Schedules(ctx)
		}, func(l *client.ScheduleList) { showSchedules(a, l) }),
	}, &cobra.Command{
		Use: "pause NAME", Short: "Stop a schedule's ticks; its jobs continue", Args: cli.ExactArgs(1), Example: "  holdfast schedule pause nightly",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Schedule, error) {
			return cl.PauseSchedule(ctx, args[0])
		}, func(s *client.Schedule) { a.Say("schedule %s paused", s.Name) }),
	}, &cobra.Command{
		Use: "resume NAME", Short: "Continue a paused schedule from now", Args: cli.ExactArgs(1), Example: "  holdfast schedule resume nightly",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Schedule, error) {
			return cl.ResumeSchedule(ctx, args[0])
		}, func(s *client.Schedule) { a.Say("schedule %s resumed; next tick: %s", s.Name, nextTick(s)) }),
	}, scheduleDeleteCmd(a))
	return c
}

// nextTick formats a schedule's next tick in its own time zone.
func nextTick(s *client.Schedule) string {
	if s.NextAt == nil {
		return "paused"
	}
	if s.Held != "" {
		return "held: see 'holdfast backup held'"
	}
	zone, err := time.LoadLocation(s.TimeZone)
	if err != nil {
		zone = time.UTC
	}
	return s.NextAt.In(zone).Format(time.DateTime + " MST")
}

func showSchedules(a *cli.App, l *client.ScheduleList) {
	t := a.Table("NAME", "CRON", "TIME ZONE", "OVERLAP", "CATCH-UP", "NEXT", "LATEST")
	for _, s := range l.Schedules {
		t.Row(s.Name, s.Cron, s.TimeZone, s.Overlap, s.CatchUp, nextTick(&s), latestTick(&s))
	}
	t.PrintThings(a.Out)
}

func latestTick(s *client.Schedule) string {
	job := strings.TrimSpace(s.LastJob + " " + s.LastJobState)
	if s.FailedTicks > 1 {
		job = strings.TrimSpace(fmt.Sprintf("%s (%d ticks in a row have failed)", job, s.FailedTicks))
	}
	if s.Skipped == "" {
		return job
	}
	return strings.TrimSuffix("skipped: "+s.Skipped+"; "+job, "; ")
}

func showSchedule(a *cli.App, s *client.ScheduleDetails) {
	var images string
	if s.FollowTags {
		images = "follow their tags"
	} else if s.PinsImages {
		images = "pinned"
	}
	var urls string
	if s.FollowURLs {
		urls = "looked up at each tick"
	} else if s.PinsURLs {
		urls = "pinned"
	}
	a.Fields("Name", s.Name, "Namespace", s.Namespace, "Owner", s.Owner, "Cron", s.Cron, "Time zone", s.TimeZone, "Overlap", s.Overlap,
		"Catch-up", s.CatchUp, "Images", images, "URLs", urls, "Next", nextTick(&s.Schedule), "Latest", latestTick(&s.Schedule))
	fmt.Fprintln(a.Out)
	t := a.Table("STEP", "TASKS", "COMMAND", "GRANTS")
	for _, step := range s.Steps {
		spec := cmp.Or(step.Spec, &client.TaskSpec{})
		tasks := fmt.Sprint(step.Tasks)
		if step.Tasks == 0 {
			tasks = "not known"
		}
		t.Row(step.Name, tasks, cli.CommandLine(spec.Command), clispec.GrantsOf(spec))
	}
	t.Print(a.Out)
}

// scheduleWriteCmd returns the command create, or update.
func scheduleWriteCmd(a *cli.App, update bool) *cobra.Command {
	var spec client.ScheduleSpec
	var task clispec.Flags
	var step StepFlags
	c := &cobra.Command{
		Use: "create NAME --cron EXPR (--file FILE | [flags] -- COMMAND [ARGUMENT...])", Short: "Create a schedule", Args: cli.SomeArgs,
		Long: `Create a schedule for a job file, or for a command with the flags of 'holdfast
run'. Inputs are uploaded once, now. URLs are looked up at each tick unless you
give --pin-urls, and images are pinned unless you give --follow-tags. It stops
submitting if your token or user loses the right to run the job.

In --output-to, {date} and {time} stand for the tick, as in 2027-01-31 and 023000.`,
		Example: `  holdfast schedule create nightly --cron '30 2 * * *' --time-zone Europe/Berlin --file job.yaml
  holdfast schedule create check --cron '@every 10m' --input check.sh -- sh check.sh
  holdfast schedule create count --cron @daily --input s3://lab/inbox/ --output n --output-to 's3://lab/counts/{date}/' -- sh -c 'ls inbox | wc -l >n'`,
	}
	f, commandFlags := c.Flags(), pflag.NewFlagSet("", pflag.ContinueOnError)
	task.Add(commandFlags)
	step.AddArray(commandFlags)
	f.AddFlagSet(commandFlags)
	path := f.StringP("file", "f", "", "job file, as for 'holdfast job submit'")
	f.StringVar(&spec.Cron, "cron", "", "minute, hour, day, month and weekday; a name such as @daily; or @every DURATION")
	f.StringVar(&spec.TimeZone, "time-zone", "", "IANA time zone, such as Europe/Berlin (default UTC)")
	f.StringVar(&spec.Overlap, "overlap", "", "while an earlier job is unfinished: skip, wait, replace or allow (default skip)")
	f.StringVar(&spec.CatchUp, "catch-up", "", "which missed ticks run late: last, all or none (default last)")
	f.BoolVar(&spec.FollowTags, "follow-tags", false, "look up the tags of the job's images at each tick, instead of pinning their digests now")
	f.BoolVar(&spec.FollowURLs, "follow-urls", false, "look up the URLs and patterns of the job's inputs at each tick (the default)")
	f.BoolVar(&spec.PinURLs, "pin-urls", false, "give every tick what the URLs and patterns of the job's inputs name now")
	var newJob bool
	read := func(command []string) (locate func(error) error, err error) {
		if *path == "" {
			t, err := task.Spec(f, command, a.In)
			if err == nil {
				_, err = step.Check(f)
			}
			if err == nil {
				spec.Job, err = step.job(a, t)
			}
			return locateInFlags, err
		}
		file, err := readJobFile(a, *path)
		commandFlags.VisitAll(func(flag *pflag.Flag) {
			if flag.Changed {
				err = cli.Usagef("--%s cannot be combined with --file: set it in the file", flag.Name)
			}
		})
		if err != nil {
			return nil, err
		}
		spec.Job = file.spec
		return file.locate, nil
	}
	done := "created; first"
	if update {
		done = "updated; next"
		c.Use, c.Short = "update NAME [flags] [--file FILE | -- COMMAND [ARGUMENT...]]", "Change a schedule"
		c.Long = `Change the rules of a schedule; those that you omit stay. A file or a command
replaces its whole job, and makes you its owner.`
		c.Example = "  holdfast schedule update nightly --cron '0 4 * * *'\n  holdfast schedule update nightly --file job.yaml"
	}
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Schedule, error) {
		change := client.ScheduleChange{Cron: spec.Cron, TimeZone: spec.TimeZone, Overlap: spec.Overlap, CatchUp: spec.CatchUp, FollowTags: spec.FollowTags, FollowURLs: spec.FollowURLs, PinURLs: spec.PinURLs}
		if update && *path == "" && len(args) == 1 {
			valid := change != client.ScheduleChange{}
			commandFlags.VisitAll(func(flag *pflag.Flag) { valid = valid && !flag.Changed })
			if !valid {
				return nil, cli.Usagef("give new rules such as --cron, or the whole new job as --file or a command after --")
			}
			s, err := cl.UpdateSchedule(ctx, args[0], change)
			return s, locateInFlags(err)
		}
		if spec.Name = args[0]; spec.Cron == "" && !update || (*path == "") == (len(args) == 1) || len(args) > 1 && c.ArgsLenAtDash() != 1 {
			return nil, cli.Usagef("give a name, --cron in quotes, and either --file or a command after --\nUsage: %s", c.UseLine())
		}
		newJob = true
		locate, err := read(args[1:])
		if err == nil {
			err = clispec.UploadJob(ctx, a, cl, filepath.Dir(*path), task.Input, &spec.Job)
		}
		if err != nil {
			return nil, err
		}
		if change.Job = &spec.Job; update {
			s, err := cl.UpdateSchedule(ctx, spec.Name, change)
			return s, locate(err)
		}
		s, err := cl.CreateSchedule(ctx, spec)
		return s, locate(err)
	}, func(s *client.Schedule) {
		a.Say("schedule %s %s tick: %s", s.Name, done, nextTick(s))
		if newJob && s.PinsImages && !s.FollowTags {
			a.Note("its images are pinned to their present digests, and its jobs fail if a registry deletes those: --follow-tags looks each tag up at every tick")
		}
	})
	return c
}

func scheduleDeleteCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a schedule; its jobs continue", Args: cli.ExactArgs(1), Aliases: []string{"rm"},
		Example: "  holdfast schedule delete nightly --yes",
	}
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
		err := a.Confirm(*yes, func() (string, error) { return fmt.Sprintf("Delete schedule %s?", cli.Clean(args[0])), nil })
		if err != nil {
			return nil, err
		}
		return map[string]string{"deleted": args[0]}, cl.DeleteSchedule(ctx, args[0])
	}, func(result map[string]string) { a.Say("schedule %s deleted", result["deleted"]) })
	return c
}
