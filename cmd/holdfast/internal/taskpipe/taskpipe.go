package taskpipe

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
)

const (
	// Version changes when the parent must change too.
	Version = 1

	// maxSubmitted specs, with two small files each, make an upload that is no file operation.
	maxSubmitted = 30
	maxDownloads = 4 // half of what a node allows one principal

	// A wait ends early only if all its tasks finish, so its timeout delays results.
	// It is short while tasks come and go.
	busyWait = 200 * time.Millisecond
	idleWait = 2 * time.Second
	busyFor  = 10 * time.Second

	retryPause   = time.Second
	closeTimeout = 10 * time.Second // for a submission in flight, and again for cancelling
)

// Request submits a task or, without a command, cancels it.
type Request struct {
	Key     int64          `json:"key"`
	Name    string         `json:"name,omitempty"`
	Command []string       `json:"command,omitempty"`
	Inputs  []client.Input `json:"inputs,omitempty"` // before those of the template
	// Outputs is the file for the tar of the task's outputs, if it succeeds.
	Outputs string `json:"outputs,omitempty"`
	// Announce asks for an extra response, with the task's ID.
	Announce bool `json:"announce,omitempty"`
}

// Response tells how a task ended, or why it could not be submitted or followed.
type Response struct {
	Version int          `json:"version,omitempty"`
	Key     int64        `json:"key,omitempty"`
	Task    *client.Task `json:"task,omitempty"`
	Error   string       `json:"error,omitempty"`

	Submitted string `json:"submitted,omitempty"` // the ID, for Announce

	// These come with the version.
	Announces  bool     `json:"announces,omitempty"`
	Connection []string `json:"connection,omitempty"` // the CLI's flags for this cluster
}

type pipe struct {
	client   *client.Client
	template *template
	warn     func(message string)
	added    chan struct{} // capacity 1: there are new tasks to wait for

	checkedFit bool // only dispatch uses it

	outMu sync.Mutex
	out   *json.Encoder

	mu         sync.Mutex
	unfinished map[string]Request // by task ID
	lastChange time.Time
	warnedAt   time.Time
}

// Serve answers requests until they end or ctx does. Their tasks are like spec, whose
// inputs are uploaded first. warn is told of outages, and of tasks that no node can run.
func Serve(ctx context.Context, cl *client.Client, spec client.TaskSpec, in io.Reader, out io.Writer, warn func(message string), connection ...string) error {
	if _, err := cl.WhoAmI(ctx); err != nil { // a wrong address must not pass for an outage
		return err
	}
	p := &pipe{
		client: cl, template: &template{local: spec}, warn: warn,
		added: make(chan struct{}, 1), out: json.NewEncoder(out), unfinished: map[string]Request{},
	}
	if err := p.uploadTemplate(ctx); err != nil {
		return err
	}
	p.respond(Response{Version: Version, Announces: true, Connection: connection})

	ctx, stop := context.WithCancelCause(ctx)
	requests := make(chan Request, maxSubmitted)
	go func() { stop(read(ctx, in, requests)) }()
	var wg sync.WaitGroup
	wg.Go(func() { p.dispatch(ctx, requests) })
	wg.Go(func() { p.collect(ctx) })
	wg.Wait()

	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	if err := p.cancel(closing, p.unfinishedIDs()); err != nil {
		return err
	}
	if err := context.Cause(ctx); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

func read(ctx context.Context, in io.Reader, requests chan<- Request) error {
	decoder := json.NewDecoder(in)
	decoder.DisallowUnknownFields()
	for {
		var r Request
		if err := decoder.Decode(&r); err != nil {
			return fmt.Errorf("read a request: %w", err)
		}
		select {
		case requests <- r:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// respond ignores errors: a parent that has gone has also ended the requests.
func (p *pipe) respond(r Response) {
	p.outMu.Lock()
	defer p.outMu.Unlock()
	_ = p.out.Encode(r)
}

// dispatch handles whatever requests have gathered as one batch.
func (p *pipe) dispatch(ctx context.Context, requests <-chan Request) {
	// A submission that is interrupted leaves tasks that nobody knows of.
	finishing, abandon := context.WithCancel(context.WithoutCancel(ctx))
	defer abandon()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(closeTimeout, abandon) })()

	for ctx.Err() == nil {
		var batch []Request
		select {
		case <-ctx.Done():
			return
		case first := <-requests:
			batch = append(batch, first)
		}
		for len(batch) < maxSubmitted && len(requests) > 0 {
			batch = append(batch, <-requests)
		}
		cancelled := map[int64]bool{}
		for _, r := range batch {
			cancelled[r.Key] = r.Command == nil
		}
		if err := p.cancel(finishing, p.idsOf(cancelled)); err != nil {
			p.warn(err.Error())
		}
		p.submit(finishing, slices.DeleteFunc(batch, func(r Request) bool { return cancelled[r.Key] }))
	}
}

func (p *pipe) submit(ctx context.Context, batch []Request) {
	if len(batch) == 0 {
		return
	}
	ids, err := p.uploadAndSubmit(ctx, batch)
	if client.IsNotFound(err) && len(p.template.local.Inputs) > 0 { // they expire while no task uses them
		if err = p.uploadTemplate(ctx); err == nil {
			ids, err = p.uploadAndSubmit(ctx, batch)
		}
	}
	if err != nil {
		for _, r := range batch {
			p.respond(Response{Key: r.Key, Error: err.Error()})
		}
		return
	}
	for i, r := range batch {
		if r.Announce {
			p.respond(Response{Key: r.Key, Submitted: ids[i]})
		}
	}
	p.mu.Lock()
	for i, id := range ids {
		p.unfinished[id] = Request{Key: batch[i].Key, Outputs: batch[i].Outputs}
	}
	p.lastChange = time.Now()
	p.mu.Unlock()
	select {
	case p.added <- struct{}{}:
	default:
	}
	if err := p.pinTemplate(ctx, ids[0]); err != nil {
		p.warn(fmt.Sprintf("later tasks may get other versions of the inputs that name URLs: %v", err))
	}
	p.checkFit(ctx, ids[0])
}

// checkFit warns once if a task cannot start. All ask for the same.
func (p *pipe) checkFit(ctx context.Context, id string) {
	if p.checkedFit {
		return
	}
	task, err := p.client.Get(ctx, id)
	p.checkedFit = err == nil
	if err == nil && task.Unschedulable {
		p.warn(fmt.Sprintf("no node can run task %s or those after it, so they wait: %s", id, task.Waiting))
	}
}

func (p *pipe) uploadAndSubmit(ctx context.Context, batch []Request) (ids []string, err error) {
	var local []*client.TaskSpec
	for _, r := range batch {
		spec := p.template.uploaded
		spec.Name = cmp.Or(spec.Name, r.Name)
		spec.Command = r.Command
		spec.Inputs = slices.Concat(r.Inputs, spec.Inputs)
		local = append(local, &spec)
	}
	err = p.persist(ctx, func() error {
		return p.client.UploadInputs(ctx, client.UploadOptions{Warn: p.warn, ForTasks: true}, local...)
	})
	if err != nil {
		return nil, err
	}
	var specs []client.TaskSpec
	for _, spec := range local {
		specs = append(specs, *spec)
	}
	key := client.IdempotencyKey(rand.Text())
	err = p.persist(ctx, func() error {
		result, err := p.client.SubmitBatch(ctx, specs, key)
		if err == nil {
			ids = result.IDs
		}
		return err
	})
	return ids, err
}

func (p *pipe) cancel(ctx context.Context, ids []string) error {
	for some := range slices.Chunk(ids, client.MaxBatch) {
		err := p.persist(ctx, func() error {
			_, err := p.client.CancelBatch(ctx, some)
			return err
		})
		if err != nil {
			return fmt.Errorf("%d tasks, starting with %s, may still run: %w", len(ids), some[0], err)
		}
		for _, id := range some {
			p.take(id)
		}
	}
	return nil
}

// collect waits for the unfinished tasks and responds as they end.
func (p *pipe) collect(ctx context.Context) {
	var downloads errgroup.Group
	downloads.SetLimit(maxDownloads)
	defer downloads.Wait()
	for ctx.Err() == nil {
		ids := p.unfinishedIDs()
		if len(ids) == 0 {
			select {
			case <-p.added:
			case <-ctx.Done():
			}
		}
		for some := range slices.Chunk(ids, client.MaxBatch) {
			var result *client.WaitResult
			err := p.persist(ctx, func() (err error) {
				result, err = p.client.WaitSome(ctx, some, p.waitTimeout())
				return err
			})
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				p.giveUp(some, err)
				continue
			}
			p.giveUp(result.Unknown, errors.New("it is no longer retained"))
			for _, task := range result.Finished {
				if r, ok := p.take(task.ID); ok {
					downloads.Go(func() error { p.deliver(ctx, r, &task); return nil })
				}
			}
		}
	}
}

func (p *pipe) giveUp(ids []string, why error) {
	for _, id := range ids {
		if r, ok := p.take(id); ok {
			p.respond(Response{Key: r.Key, Error: fmt.Sprintf("cannot follow task %s: %v", id, why)})
		}
	}
}

func (p *pipe) deliver(ctx context.Context, r Request, task *client.Task) {
	response := Response{Key: r.Key, Task: task}
	task.Spec = nil
	if task.State == "succeeded" && r.Outputs != "" {
		if err := p.persist(ctx, func() error { return p.download(ctx, task.ID, r.Outputs) }); err != nil {
			response.Error = fmt.Sprintf("download the outputs of task %s: %v", task.ID, err)
		}
	}
	p.respond(response)
}

func (p *pipe) download(ctx context.Context, id, file string) error {
	// For a single task, this is part of the upload's file operation.
	archive, ok, err := p.client.OutputsOrManifest(ctx, id)
	if err != nil {
		return err
	}
	if !ok {
		return errors.New("they have expired")
	}
	r, err := p.client.OpenBlob(ctx, archive)
	if err != nil {
		return err
	}
	defer r.Close()
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return errors.Join(err, f.Close())
}

// persist repeats a call for as long as the cluster is away or busy.
func (p *pipe) persist(ctx context.Context, call func() error) error {
	for {
		err := call()
		passing := client.IsOverloaded(err) || client.IsUnavailable(err) && !errors.Is(err, client.ErrUntrusted)
		if !passing || ctx.Err() != nil {
			return err
		}
		if p.mayWarn() {
			p.warn(fmt.Sprintf("still trying: %v", err))
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(retryPause):
		}
	}
}

// mayWarn allows one warning a minute.
func (p *pipe) mayWarn() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.warnedAt) < time.Minute {
		return false
	}
	p.warnedAt = time.Now()
	return true
}

func (p *pipe) waitTimeout() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.lastChange) < busyFor {
		return busyWait
	}
	return idleWait
}

// take removes a task from the unfinished ones.
func (p *pipe) take(id string) (Request, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r, ok := p.unfinished[id]
	delete(p.unfinished, id)
	p.lastChange = time.Now()
	return r, ok
}

func (p *pipe) unfinishedIDs() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.unfinished))
}

func (p *pipe) idsOf(keys map[int64]bool) (ids []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, r := range p.unfinished {
		if keys[r.Key] {
			ids = append(ids, id)
		}
	}
	return ids
}
