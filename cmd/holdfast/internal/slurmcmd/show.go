package slurmcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/translate"
)

// recent is how long squeue can show a job that has ended, as with Slurm's default MinJobAge.
const recent = 5 * time.Minute

func squeue() command {
	return command{
		use: "squeue [OPTION...]", short: "List the batch jobs that wait or run",
		long: `If the cluster does not respond, it prints no list and exits with 1. Variables such
as SQUEUE_STATES give the defaults of their options.

  -j, --jobs IDS        also 12_3 and 12_[3-5]
  -u, --user NAMES      or --me; also -p, -n, -A, -q and -w for partitions, names, accounts, QOS and nodes
  -t, --states LIST     "all" adds the jobs of the last five minutes
  -s, --steps           list the running steps instead, or only those of --steps=12.0
  -r, --array           a line for each waiting element
  -o, --format FORMAT   as in "%.18i %j %T"; or -O with names, or -l
  -S, --sort FIELDS     letters of the format, as in -M,i
  -h, --noheader`,
		example: "  holdfast slurm squeue --me\n  holdfast slurm squeue -h -j 12 -o %T",
		options: translate.SqueueOptions, mixed: true, attempts: readAttempts, run: (*invocation).squeue,
	}
}

func (in *invocation) squeue(ctx context.Context) error {
	in.followQueueVariables()
	filter, err := in.filter("states", "account")
	if err != nil {
		return err
	}
	refs, err := in.refs(append(in.given.List("steps"), in.words...))
	if err != nil {
		return err
	}
	if err := in.connect(); err != nil {
		return err
	}
	unfinished := []string{translate.Pending, translate.Running, translate.Completing}
	if len(filter.States) == 0 {
		filter.States = unfinished
	}
	wantsEnded := slices.ContainsFunc(filter.States, func(state string) bool { return !slices.Contains(unfinished, state) })
	query := client.JobRecordFilter{Mine: in.given.Has("me"), Unfinished: !wantsEnded, SrunSteps: in.given.Has("steps")}
	if len(refs) == 0 {
		query.Since = time.Now().Add(-recent)
	}
	rows, err := in.listedRows(ctx, refs, query)
	if err != nil {
		return err
	}
	if len(refs) == 1 && len(rows) == 0 {
		if _, err := in.rowsOf(ctx, refs[0]); err != nil {
			return err
		}
	}
	rows = filter.Apply(translate.Between(rows, query.Since, time.Time{}))
	if in.given.Value("licenses") != "" {
		rows = nil // no job has any
	}
	if in.given.Has("steps") {
		return translate.WriteStepQueue(in.Out, in.given, in.runningSteps(rows))
	}
	return translate.WriteQueue(in.Out, in.given, rows)
}

func sacct() command {
	return command{
		use: "sacct [OPTION...]", short: "List batch jobs, also those that have ended",
		long: `By default it lists your jobs since midnight.

  -j, --jobs IDS          of any user and time; 12.0 is one step
  -u, --user NAMES        or -a for all; also --name, -r, -A and -N
  -S, --starttime TIME    as in 2026-03-01T08:00 or now-2days; also -E
  -s, --state LIST
  -X, --allocations       leave out the lines of steps
  -o, --format FIELDS     as in JobID,State%20,MaxRSS; -e lists them
  -P, --parsable2         separate with |; also -p, --delimiter and --units
  -n, --noheader`,
		example: "  holdfast slurm sacct -j 12 -o JobID,State,Elapsed,MaxRSS",
		options: translate.SacctOptions, mixed: true, attempts: readAttempts, run: (*invocation).sacct,
	}
}

func (in *invocation) sacct(ctx context.Context) error {
	if in.given.Has("helpformat") {
		fmt.Fprintln(in.Out, strings.Join(translate.AccountingFields(), "\n"))
		return nil
	}
	if len(in.words) > 0 {
		return fmt.Errorf("unknown argument %q: name jobs with -j", in.words[0])
	}
	in.defaultFrom("SACCT_FORMAT", "format", "brief", "long")
	filter, err := in.filter("state", "accounts")
	if err != nil {
		return err
	}
	refs, err := in.refs(nil)
	if err != nil {
		return err
	}
	var start, end time.Time
	if len(refs) == 0 || in.given.Has("starttime") {
		if start, err = translate.ParseMoment(cmp.Or(in.given.Value("starttime"), "midnight"), time.Now()); err != nil {
			return err
		}
	}
	if in.given.Has("endtime") {
		if end, err = translate.ParseMoment(in.given.Value("endtime"), time.Now()); err != nil {
			return err
		}
	}
	if err := in.connect(); err != nil {
		return err
	}
	query := client.JobRecordFilter{Since: start, Mine: len(refs) == 0 && !in.given.Has("user", "allusers"), SrunSteps: !in.given.Has("allocations")}
	rows, err := in.listedRows(ctx, refs, query)
	if err != nil {
		return err
	}
	if len(filter.States) > 0 && in.given.Has("starttime") && in.given.Has("endtime") {
		rows, filter.States = translate.InStates(rows, filter.States, start, end), nil
	}
	rows = filter.Apply(translate.Between(rows, start, end))
	unrecorded := slices.ContainsFunc(rows, func(r translate.Row) bool { return r.MayLackSteps() })
	if unrecorded && translate.AsksAboutSteps(in.given, refs) {
		in.notice("a job from before the upgrade may have no record of its steps, which would hide one that has failed: check its log")
	}
	if query.SrunSteps {
		in.noticeMissingSteps(rows)
	}
	return translate.WriteAccounting(in.Out, in.given, rows)
}

func sinfo() command {
	return command{
		use: "sinfo [OPTION...]", short: "List partitions and their nodes",
		long: `An admin defines partitions in the setting slurm.partitions. The default one has a star.

  -p, --partition NAMES   also -n for nodes, and -t for states
  -N, --Node              a line for each node; with -l, its CPUs, memory, GPUs and labels
  -s, --summarize
  -S, --sort FIELDS       letters of the format, as in -m,P
  -o, --format FORMAT     as in "%P %c %m %G"; or -O with names
  -h, --noheader`,
		example: "  holdfast slurm sinfo\n  holdfast slurm sinfo -Nl",
		options: translate.SinfoOptions, mixed: true, attempts: readAttempts, run: (*invocation).sinfo,
	}
}

func (in *invocation) sinfo(ctx context.Context) error {
	if len(in.words) > 0 {
		return fmt.Errorf("unknown argument %q", in.words[0])
	}
	in.defaultFrom("SINFO_FORMAT", "format", "Format", "long", "Node", "summarize")
	in.defaultFrom("SINFO_PARTITION", "partition", "all")
	in.defaultFrom("SINFO_SORT", "sort")
	if err := in.connect(); err != nil {
		return err
	}
	cluster, err := in.api.Partitions(ctx)
	if err != nil {
		return err
	}
	return translate.WriteInfo(in.Out, in.given, cluster)
}
