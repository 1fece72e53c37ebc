package results

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/framework/worker/protocol"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/parts/datadir"
)

const (
	// Method goes to the leader: fsm.Report -> none.
	Method = "stored-results"

	storedResultsLabel = "holdfast/results/v1"
	// resultsPerReport keeps the largest results within the size of a command.
	resultsPerReport = 8
)

// Store is one node's stored results. It implements worker.Results.
type Store struct {
	Dir  datadir.Dir
	Key  storage.Key
	Node fsm.NodeID
	// Send gives a report of an earlier incarnation to the leader, and SendSteps the steps of one of its attempts.
	Send      func(context.Context, fsm.Report) error
	SendSteps func(context.Context, protocol.Key, fsm.RecordSrunSteps) error
	// SyncLogs makes an attempt's logs durable.
	SyncLogs func(task fsm.TaskID, attempt uint32) error
	// Admit makes space for more bytes of a namespace, or refuses them.
	Admit func(namespace string, bytes int64) error
	Log   hclog.Logger

	mu         sync.Mutex
	loaded     bool
	reported   bool
	steps      []worker.Stored
	complete   []fsm.AttemptReport
	unfinished []worker.Stored

	listed map[protocol.Key]bool // by the last Replace; only its caller uses this

	sizes sync.Mutex
	parts map[protocol.Key]*partFiles
}

// frame is an element of the list. Release 0.13.0 stored only the fsm.Report.
type frame struct {
	fsm.Report
	// Stored is set for a result with steps or parts. With parts, Reports is empty.
	Stored *worker.Stored `cbor:"740,keyasint,omitempty"`
}

// Replace implements worker.Results. A worker that runs has registered, so no earlier results are pending.
func (s *Store) Replace(list []worker.Stored) error {
	listed := map[protocol.Key]bool{}
	var added []string
	for _, stored := range list {
		key := stored.Key()
		listed[key] = true
		if s.listed[key] {
			continue
		}
		added = append(added, key.Task.String())
		if err := s.SyncLogs(key.Task, key.Attempt); err != nil { // the result is worth more than its logs
			s.Log.Warn("a power failure may lose the logs of a stored result", "task", key.Task, "error", err)
		}
	}
	if err := s.write(list); err != nil {
		return err
	}
	s.listed = listed
	if len(added) > 0 {
		s.Log.Info("stored the results that no leader has taken", "tasks", added)
	}
	return nil
}

func (s *Store) write(list []worker.Stored) error {
	if len(list) == 0 {
		return ignoreMissing(os.Remove(s.Dir.StoredResults()))
	}
	var file bytes.Buffer
	sealed, err := storage.NewSealWriter(&file, s.Key.Subkey(storedResultsLabel), storedResultsLabel)
	if err != nil {
		return err
	}
	for i := range list {
		stored := &list[i]
		f := frame{Report: fsm.Report{Node: s.Node}}
		if len(stored.Parts) == 0 {
			f.Reports = []fsm.AttemptReport{stored.Report}
		}
		if len(stored.Parts) > 0 || stored.Steps != nil {
			f.Stored = stored
		}
		if err := rpc.WriteFrame(sealed, f); err != nil {
			return err
		}
	}
	if err := sealed.Close(); err != nil {
		return err
	}
	return datadir.WritePrivate(s.Dir.StoredResults(), file.Bytes())
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// readFrames also returns what precedes any damage.
func readFrames(path string, key storage.Key) (frames []frame, _ error) {
	file, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	sealed, err := storage.NewSealReader(bytes.NewReader(file), key.Subkey(storedResultsLabel), storedResultsLabel)
	if err != nil {
		return nil, err
	}
	for {
		var f frame
		if err := rpc.ReadFrame(sealed, &f); errors.Is(err, io.EOF) {
			return frames, nil
		} else if err != nil {
			return frames, err
		}
		frames = append(frames, f)
	}
}

// load requires mu.
func (s *Store) load() {
	frames, err := readFrames(s.Dir.StoredResults(), s.Key)
	s.loaded, s.reported = true, errors.Is(err, fs.ErrNotExist)
	if err != nil && !s.reported {
		s.Log.Error("could not read all stored results, so their attempts are lost", "file", s.Dir.StoredResults(), "error", err)
	}
	for _, f := range frames {
		s.complete = append(s.complete, f.Reports...)
		if f.Stored == nil {
			continue
		}
		if f.Stored.Steps != nil {
			s.steps = append(s.steps, *f.Stored)
		}
		if len(f.Stored.Parts) > 0 {
			f.Stored.Steps = nil // Report sends them
			s.unfinished = append(s.unfinished, *f.Stored)
		}
	}
	s.scanParts(s.unfinished)
}

// Report sends what the last incarnation has stored, except the results that have parts.
// It returns nil once none is left. After an error, call it again.
func (s *Store) Report(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.loaded {
		s.load()
	}
	if s.reported {
		return nil
	}
	for ; len(s.steps) > 0; s.steps = s.steps[1:] { // first, so that a job that has ended has them all
		stored := s.steps[0]
		if err := s.SendSteps(ctx, stored.Key(), *stored.Steps); isFinal(err) {
			s.Log.Warn("the leader refused the stored steps of a Slurm job", "task", stored.Report.Task, "error", err)
		} else if err != nil {
			return err
		}
	}
	for len(s.complete) > 0 {
		reports := s.complete[:min(len(s.complete), resultsPerReport)]
		if err := s.Send(ctx, fsm.Report{Node: s.Node, Reports: reports}); isFinal(err) {
			s.Log.Warn("the leader refused stored results, so their attempts are lost", "tasks", tasksOf(reports), "error", err)
		} else if err != nil {
			return err
		}
		s.complete = s.complete[len(reports):]
	}
	s.reported = true
	if err := s.write(s.unfinished); err != nil { // reporting them again changes nothing
		s.Log.Warn("could not remove the results that have been reported", "error", err)
	}
	return nil
}

func isFinal(err error) bool {
	refusal, refused := errors.AsType[*rpc.Error](err)
	return refused && slices.Contains([]rpc.Code{rpc.CodeInvalid, rpc.CodeNotFound, rpc.CodeForbidden}, refusal.Code)
}

func tasksOf(ends []fsm.AttemptReport) (tasks []string) {
	for _, end := range ends {
		tasks = append(tasks, end.Task.String())
	}
	return tasks
}

// Finishing names, after Report, the attempts whose results have parts.
func (s *Store) Finishing() (attempts []fsm.AttemptRef) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, stored := range s.unfinished {
		attempts = append(attempts, fsm.AttemptRef{Task: stored.Report.Task, Attempt: stored.Report.Attempt})
	}
	return attempts
}

// TakeUnfinished hands those results to the worker, once the node has registered.
func (s *Store) TakeUnfinished() []worker.Stored {
	s.mu.Lock()
	defer s.mu.Unlock()
	unfinished := s.unfinished
	s.unfinished = nil
	return unfinished
}
