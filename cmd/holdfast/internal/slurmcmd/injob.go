package slurmcmd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/internal/poll"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

const (
	errNoSocket slurmError = "other jobs cannot be reached from inside this one: run the command where you submit, or choose a partition that has job_socket"
	errVerb     slurmError = "want ping, hold, release, requeue, update, or show with job, step, node, partition, config, hostnames or hostlist; see also 'holdfast job update'"
)

// childPace is how often a job asks whether one that it waits for has ended.
var childPace = poll.Pace{Min: 50 * time.Millisecond, Max: 5 * time.Second}

func hasSocket() bool {
	_, err := os.Stat(client.JobSocketPath)
	return err == nil
}

// noSocket fails each request, so that what needs none still works.
type noSocket struct{}

func (noSocket) RoundTrip(*http.Request) (*http.Response, error) { return nil, errNoSocket }

// connectInJob waits out any outage: a script would take a failed squeue for an empty queue.
func (in *invocation) connectInJob() (err error) {
	cfg := client.Config{UnixSocket: client.JobSocketPath, OnRetry: in.tellWait, Retry: client.Retries{Attempts: math.MaxInt32}}
	if !hasSocket() {
		cfg.Retry.Attempts = 1
		in.api, err = client.NewWithTransport(cfg, noSocket{})
		return err
	}
	if in.verb() == "ping" {
		cfg.Retry.Attempts = readAttempts
	}
	in.api, err = client.New(cfg)
	return err
}

// verb returns that of scontrol, or the name of another command.
func (in *invocation) verb() string {
	if in.name() == "scontrol" && len(in.words) > 0 {
		return strings.ToLower(in.words[0])
	}
	return in.name()
}

// wordsAfterError finds the verb of scontrol behind an option at which the parser has stopped.
func wordsAfterError(name string, parsed, args []string) []string {
	if name != "scontrol" {
		return parsed
	}
	return slices.DeleteFunc(slices.Clone(args), func(word string) bool { return strings.HasPrefix(word, "-") })
}

// isRefusal reports whether a job lacks the right to a request.
func isRefusal(err error) bool {
	p, answered := errors.AsType[*client.Problem](err)
	return errors.Is(err, errNoSocket) || answered && (p.Status == http.StatusUnauthorized || p.Status == http.StatusForbidden)
}

// judgeInJob fails the job after an error that Slurm would not have given. Its script may not look
// for one, and would go on without the work, or before other jobs have finished.
func (in *invocation) judgeInJob(ctx context.Context, err error) error {
	endedByCaller := ctx.Err() != nil || errors.Is(err, syscall.EPIPE)
	if in.self == nil || err == nil || endedByCaller {
		return err
	}
	fails := in.failsJob(err, hasSocket(), func() bool { return in.mayAwaitChild(ctx) })
	if errors.Is(err, errNoSocket) {
		err = errNoSocket
	}
	if fails {
		stepd.FailJob(fmt.Sprintf("%s: error: %v", in.name(), err))
	}
	return err
}

// failsJob takes whether the job has its socket, and mayAwaitChild.
func (in *invocation) failsJob(err error, socket bool, mayAwaitChild func() bool) bool {
	switch in.verb() {
	case "squeue", "sacct":
		// A loop that waits for a child would take the missing list for its end. Scripts that only log a list rely on going on.
		refs, _ := in.refs(in.words) // an invalid list names no job
		_, onlyItself := translate.OwnRows(in.self, refs)
		hidesJobs := !onlyItself && !errors.Is(err, errUnknownJob)
		return socket && hidesJobs && mayAwaitChild()
	case "show", "ping", "sinfo", "sacctmgr", "sshare":
		return false
	case "update":
		// A job that cannot change its own limit lacks no work, and the limit ends it visibly.
		return !in.updatesOnlyItself() && (isRefusal(err) || errors.Is(err, translate.ErrUnsupportedUpdate))
	case "sbatch":
		if !in.submitted && !in.given.Has("test-only") && cannotSubmit(err) {
			return true
		}
	}
	return isRefusal(err) || errors.Is(err, errVerb) || !socket
}

// cannotSubmit reports whether a job was rejected for what it asks. A full queue is something that drivers expect, and wait out.
func cannotSubmit(err error) bool {
	_, requestFailed := errors.AsType[*client.CallError](err)
	return !requestFailed || client.HasCode(err, client.CodeInvalid) || client.HasCode(err, client.CodeTooLarge)
}

// listedRows is rows for squeue and sacct, with which a job can always list itself.
func (in *invocation) listedRows(ctx context.Context, refs []translate.Ref, f client.JobRecordFilter) ([]translate.Row, error) {
	rows, err := in.rows(ctx, refs, f, in.given.Has("array"))
	if in.self != nil && isRefusal(err) {
		if own, ok := translate.OwnRows(in.self, refs); ok {
			return own, nil
		}
	}
	return rows, err
}

// showSelf prints the job that scontrol runs in, if ref names it. That needs no server.
func (in *invocation) showSelf(ref translate.Ref) (shown bool) {
	if in.self == nil {
		return false
	}
	own, named := translate.OwnRows(in.self, []translate.Ref{ref})
	if named {
		in.printEntry(translate.DescribeSelf(in.self, own[0]))
	}
	return named
}

// hostDir is resolveDir that also follows the host's links, where a job has mounts in their place.
func (in *invocation) hostDir(dir string) (string, error) {
	dir, err := resolveDir(dir)
	if in.self == nil {
		return dir, err
	}
	for link, real := range in.self.Links {
		if strings.HasPrefix(dir+"/", link+"/") {
			return real + dir[len(link):], nil
		}
	}
	return dir, err
}

// waitJob polls inside a job, whose socket holds no request open.
func (in *invocation) waitJob(ctx context.Context, id string) error {
	if in.self == nil {
		_, err := in.api.WaitJob(ctx, id, nil)
		return err
	}
	for began := time.Now(); ; {
		job, err := in.api.Job(ctx, id)
		if err != nil || job.Terminal() {
			return err
		}
		if err := childPace.Sleep(ctx, time.Since(began)); err != nil {
			return err
		}
	}
}
