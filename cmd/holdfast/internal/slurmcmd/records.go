package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/user"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

// idsPerRequest is the API's limit.
const idsPerRequest = 200

// records never returns a part of the list, which would look like jobs that have ended.
func (in *invocation) records(ctx context.Context, f client.JobRecordFilter) (records []client.JobRecord, err error) {
	f.Label = translate.Label
	for record, err := range in.api.JobRecords(ctx, f) {
		if err != nil {
			return nil, err
		}
		records = append(records, record)
	}
	return records, nil
}

// resolve turns the SLURM_JOB_ID of an element into its array and index. It leaves an unknown one as it is.
func (in *invocation) resolve(ctx context.Context, ref translate.Ref) (translate.Ref, error) {
	if ref.TaskID() == "" {
		return ref, nil
	}
	task, err := in.api.Get(ctx, ref.TaskID())
	switch {
	case client.IsNotFound(err):
		return ref, nil
	case err != nil || task.ArrayIndex == nil:
		return ref, err
	}
	return translate.Ref{Job: translate.Number(task.Job), Indexes: []int64{*task.ArrayIndex}, Step: ref.Step}, nil
}

// rows returns the rows of some jobs or, without refs, of all that pass the filter.
func (in *invocation) rows(ctx context.Context, refs []translate.Ref, f client.JobRecordFilter, expand bool) (rows []translate.Row, err error) {
	if len(refs) == 0 {
		records, err := in.records(ctx, f)
		if err != nil {
			return nil, err
		}
		return translate.Rows(records, nil, expand, time.Now())
	}
	refs = slices.Clone(refs)
	for i := range refs {
		if refs[i], err = in.resolve(ctx, refs[i]); err != nil {
			return nil, err
		}
	}
	slices.SortFunc(refs, func(a, b translate.Ref) int { return cmp.Compare(b.Job, a.Job) })
	var ids []string
	for _, ref := range refs {
		ids = append(ids, ref.JobID())
	}
	var records []client.JobRecord
	for f.IDs = range slices.Chunk(slices.Compact(ids), idsPerRequest) {
		some, err := in.records(ctx, f)
		if err != nil {
			return nil, err
		}
		records = append(records, some...)
	}
	return translate.Rows(records, translate.Select(refs), expand, time.Now())
}

// rowsOf is rows for one job, which must exist.
func (in *invocation) rowsOf(ctx context.Context, ref translate.Ref) ([]translate.Row, error) {
	rows, err := in.rows(ctx, []translate.Ref{ref}, client.JobRecordFilter{}, false)
	if err == nil && len(rows) == 0 {
		err = fmt.Errorf("%w: %d", errUnknownJob, ref.Job)
	}
	return rows, err
}

// filter reads the options that select rows. The commands differ in two of their names.
func (in *invocation) filter(states, accounts string) (f translate.Filter, err error) {
	f = translate.Filter{Users: in.given.List("user"), Partitions: in.given.List("partition"), Accounts: in.given.List(accounts), QOS: in.given.List("qos")}
	if in.given.Has("name") {
		f.Names = append(in.given.List("name"), in.given.Value("name")) // a name may hold a space
	}
	if len(f.Users) > 0 {
		name, _ := in.Env("USER")
		f.Self = []string{name}
		if self, err := user.Current(); err == nil {
			f.Self = []string{self.Username, self.Uid}
		}
	}
	if f.Nodes, err = stepd.Hostnames(in.given.Value("nodelist")); err != nil {
		return f, err
	}
	f.States, err = translate.ParseStates(in.given.List(states))
	return f, err
}

// refs reads the values of --jobs, and further words.
func (in *invocation) refs(words []string) ([]translate.Ref, error) {
	words = slices.Clone(words)
	for _, o := range in.given {
		if o.Name == "jobs" {
			words = append(words, o.Value)
		}
	}
	refs, err := translate.ParseRefs(words)
	if err == nil && len(refs) == 0 && len(words) > 0 {
		err = errors.New("the list of job IDs is empty") // rather than take it for all jobs
	}
	return refs, err
}
