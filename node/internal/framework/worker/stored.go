package worker

import (
	"context"
	"io"
	"slices"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker/protocol"
)

// This file puts the results that no leader takes on the disk. adopted.go takes them up after a restart.
//
// Storing runs beside the ordinary delivery and never changes it. What is on the disk is only read by
// the next incarnation, and is removed once a leader has the result.

const (
	// storeEvery is how often the worker looks at the results that wait.
	storeEvery = 100 * time.Millisecond
	// storeAfter is how long a result waits for a leader that responds but does not commit.
	storeAfter = 2 * time.Second
	// storeRetry and spoolRetry are the pauses after a failure. A spool may write much before it fails.
	storeRetry, spoolRetry = time.Second, 5 * time.Second
)

// Stored is a result on the disk.
type Stored struct {
	Report fsm.AttemptReport    `cbor:"1,keyasint"`
	Steps  *fsm.RecordSrunSteps `cbor:"2,keyasint,omitempty"`

	// Parts has the kinds of what must be uploaded before the report holds, in order.
	// The other fields are set only with it.
	Parts     []string      `cbor:"3,keyasint,omitempty"`
	Owner     string        `cbor:"4,keyasint,omitempty"`
	Spec      []byte        `cbor:"5,keyasint,omitempty"`
	Tolerance fsm.Tolerance `cbor:"6,keyasint,omitempty"`
	StartedAt int64         `cbor:"7,keyasint,omitempty"`
}

// Key names the attempt.
func (s *Stored) Key() protocol.Key {
	return protocol.Key{Task: s.Report.Task, Attempt: s.Report.Attempt}
}

// Results is where a worker stores them. What a method has written is durable when it returns.
type Results interface {
	// Replace makes these the only results, and makes their attempts' logs durable.
	Replace([]Stored) error
	// WritePart stores what fill writes, within the namespace's share of the disk.
	WritePart(ctx context.Context, key protocol.Key, namespace, kind string, fill func(io.Writer) error) error
	OpenPart(key protocol.Key, kind string) (io.ReadCloser, error)
	DiscardParts(protocol.Key)
}

// Part is something that an attempt uploads after its command has ended, such as its outputs.
type Part struct {
	Kind string
	// Spool writes what Config.Resume needs to upload it after a restart, and amends the
	// exit with what it finds. It runs beside the upload.
	Spool func(w io.Writer, exit *Exit) error
}

// storing is what an attempt has, or needs, on the disk. Worker.mu guards it.
type storing struct {
	output  Output
	runFrom time.Time // by Config.Now
	setup   time.Duration
	steps   func() *fsm.RecordSrunSteps

	upload   *upload // nil unless its parts are being uploaded
	troubled bool    // an upload has failed although there is a leader
	endedAt  time.Time
	stored   *Stored // nil unless it is in Worker.onDisk
}

// upload is the time in which an attempt's parts are uploaded. Worker.mu guards the fields that change.
type upload struct {
	parts  []Part
	result fsm.AttemptResult // if all goes well, without the logs

	cancel  context.CancelFunc // of the latest spool; nil before the first
	spooled chan struct{}      // closed at its end
	active  bool
	retryAt time.Time
}

// Uploading says that only some parts stand between an attempt and its exit. Until done is called, the
// worker stores all that on its disk as soon as it lacks a leader. Their files must last until done returns.
func (r Run) Uploading(exit Exit, parts ...Part) (done func()) {
	w, a := r.worker, r.attempt
	if w == nil || w.cfg.Results == nil || r.Spec.Workspace != "" { // a workspace's working copy records its end
		return func() {}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	u := &upload{parts: parts, result: a.resultOf(exit, w.cfg.Now().Sub(a.runFrom), a.setup)}
	if a.stored != nil || a.output == nil || !u.result.EndedByItself() {
		return func() {}
	}
	a.upload = u
	poke(w.storeReady)
	return func() { w.endUpload(a, u) }
}

func (w *Worker) endUpload(a *attempt, u *upload) {
	w.mu.Lock()
	stopping := w.ctx.Err() != nil // that has ended the upload, so the disk is all that is left
	if stopping && a.needsSpool() {
		w.startSpool(a, u)
	}
	a.upload = nil
	cancel, spooled := u.cancel, u.spooled
	w.mu.Unlock()
	if spooled == nil {
		return
	}
	if !stopping {
		cancel()
	}
	<-spooled
}

// UploadFails says that an upload does not get on, as with a leader whose disk is full.
func (r Run) UploadFails() {
	if r.worker == nil {
		return
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	r.attempt.troubled = r.attempt.upload != nil
}

// KeepSteps has the steps of a Slurm job stored with its result. unsent returns those that
// no leader has, or nil. It is called with the worker's lock held.
func (r Run) KeepSteps(unsent func() *fsm.RecordSrunSteps) {
	if r.worker == nil {
		return
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	r.attempt.steps = unsent
}

// Leased reports whether the worker has heard from a leader within its lease.
func (r Run) Leased() bool {
	if r.worker == nil {
		return true
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	return r.worker.leased()
}

// This and the following methods of attempt require mu.
func (a *attempt) needsSpool() bool {
	return a.upload != nil && !a.upload.active && a.stored == nil && !a.superseded
}

// outlastsRestart reports whether the result of an attempt that still uploads is on the disk, or on its way there.
func (a *attempt) outlastsRestart() bool {
	return a.stored != nil || a.upload != nil && (a.upload.active || a.upload.cancel == nil)
}

// worthStoring leaves out the ends that a restart implies anyway, and those of workspaces.
func (a *attempt) worthStoring() bool {
	return a.spec.Workspace == "" && (a.unstarted || a.result.EndedByItself())
}

func (a *attempt) unsentSteps() *fsm.RecordSrunSteps {
	if a.steps == nil {
		return nil
	}
	return a.steps()
}

func (a *attempt) report() fsm.AttemptReport {
	r := fsm.AttemptReport{Task: a.key.Task, Attempt: a.key.Attempt, Result: a.result, Unstarted: a.unstarted}
	if a.returned {
		r.Ticket = a.ticket
	}
	return r
}

// startSpool writes an upload's parts to the disk. The caller holds mu.
func (w *Worker) startSpool(a *attempt, u *upload) {
	ctx, cancel := context.WithCancel(context.Background())
	spooled := make(chan struct{})
	u.cancel, u.spooled, u.active = cancel, spooled, true
	go func() {
		defer close(spooled)
		defer cancel()
		stored, err := w.spool(ctx, a, u)
		if err != nil {
			w.cfg.Results.DiscardParts(a.key)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		u.active = false
		if err == nil {
			stored.Steps, stored.Tolerance = a.unsentSteps(), a.tolerance
			w.setStored(a, stored)
			return
		}
		if u.retryAt.IsZero() && ctx.Err() == nil {
			w.cfg.Logger.Error("could not store a finished task's files, so a restart of this node would lose its result", "task", a.key.Task, "error", err)
		}
		u.retryAt = w.cfg.Now().Add(spoolRetry)
	}()
}

// spool reads only those fields of the attempt that no longer change.
func (w *Worker) spool(ctx context.Context, a *attempt, u *upload) (*Stored, error) {
	spec, err := fsm.Marshal(a.spec)
	if err != nil {
		return nil, err
	}
	stored := &Stored{Owner: a.owner, Spec: spec, StartedAt: a.startedAt}
	result := u.result
	exit := exitOf(result)
	for _, part := range u.parts {
		fill := func(file io.Writer) error { return part.Spool(file, &exit) }
		if err := w.cfg.Results.WritePart(ctx, a.key, fsm.NamespaceName(a.spec.Shape.Namespace), part.Kind, fill); err != nil {
			return nil, err
		}
		stored.Parts = append(stored.Parts, part.Kind)
	}
	kept := a.output.Finish()
	amend(&result, judgeLog(exit, a.spec, kept))
	addOutput(&result, kept)
	result.Message = clip(result.Message)
	stored.Report = fsm.AttemptReport{Task: a.key.Task, Attempt: a.key.Attempt, Result: result}
	return stored, nil
}

// exitOf returns what an upload may read and change of a result, and amend puts that back.
func exitOf(r fsm.AttemptResult) Exit {
	return Exit{Reason: r.Reason, Code: r.ExitCode, Message: r.Message, Reached: r.Reached}
}

func amend(r *fsm.AttemptResult, exit Exit) {
	r.Reason, r.ExitCode, r.Message, r.Reached = exit.Reason, exit.Code, exit.Message, exit.Reached
}

// setStored changes what the disk is to have of an attempt; nil is nothing. The caller holds mu.
func (w *Worker) setStored(a *attempt, stored *Stored) {
	switch {
	case a.stored == nil:
		w.onDisk = append(w.onDisk, a)
	case len(a.stored.Parts) > 0:
		w.obsolete = append(w.obsolete, a.key)
	}
	if stored == nil {
		w.onDisk = slices.DeleteFunc(w.onDisk, func(other *attempt) bool { return other == a })
	}
	a.stored = stored
	w.diskStale = true
	poke(w.storeReady)
}

// keepResults keeps the disk current until ctx ends. It sleeps while no result waits.
func (w *Worker) keepResults(ctx context.Context) {
	for failing := false; ctx.Err() == nil; {
		waiting := w.collectResults(false)
		err := w.writeResults()
		if err != nil && !failing {
			w.cfg.Logger.Error("could not store the results that no leader has taken, trying again", "error", err)
		}
		failing = err != nil
		switch {
		case failing:
			sleep(ctx, storeRetry)
		case waiting:
			sleep(ctx, storeEvery)
		default:
			select {
			case <-w.storeReady:
			case <-ctx.Done():
			}
		}
	}
}

// storeLastResults follows the end of all attempts, and of keepResults.
func (w *Worker) storeLastResults() {
	w.collectResults(true)
	if err := w.writeResults(); err != nil {
		w.cfg.Logger.Error("could not store the results that no leader has taken, so their attempts are lost", "error", err)
	}
}

// collectResults decides what the disk is to have. It reports whether time alone can change that.
func (w *Worker) collectResults(stopping bool) (waiting bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := w.cfg.Now()
	noLeader := stopping || !w.leased() || w.session == nil
	for _, a := range w.live {
		if a.upload == nil || a.stored != nil {
			continue
		}
		waiting = true
		stuck := noLeader || a.keeping || a.troubled
		if stuck && a.needsSpool() && !now.Before(a.upload.retryAt) {
			w.startSpool(a, a.upload)
		}
	}
	for _, a := range w.unreported {
		isFinal := a.stored != nil && len(a.stored.Parts) == 0
		switch {
		case isFinal || !a.worthStoring():
		case noLeader || now.Sub(a.endedAt) >= storeAfter:
			w.setStored(a, &Stored{Report: a.report(), Steps: a.unsentSteps()})
		default:
			waiting = true
		}
	}
	for _, a := range slices.Clone(w.onDisk) {
		reported := w.attempts[a.key] != a
		switch {
		case !reported:
		case a.unsentSteps() == nil:
			w.setStored(a, nil)
		default: // steps may follow their job's result
			waiting = true
		}
	}
	return waiting
}

func (w *Worker) writeResults() error {
	w.mu.Lock()
	if !w.diskStale {
		w.mu.Unlock()
		return nil
	}
	list := make([]Stored, len(w.onDisk))
	for i, a := range w.onDisk {
		list[i] = *a.stored
	}
	obsolete := w.obsolete
	w.obsolete, w.diskStale = nil, false
	w.mu.Unlock()

	if err := w.cfg.Results.Replace(list); err != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.obsolete, w.diskStale = append(w.obsolete, obsolete...), true
		return err
	}
	for _, key := range obsolete {
		w.cfg.Results.DiscardParts(key)
	}
	return nil
}
