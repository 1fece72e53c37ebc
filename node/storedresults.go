package node

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"holdfast/consensus"
	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/node/rpc"
)

// A worker that stops while it reaches no leader stores the results that it could not report.
// Its next incarnation reports them before it registers, which would declare their attempts lost.

const (
	// methodStoredResults goes to the leader: fsm.Report -> none.
	methodStoredResults = "stored-results"

	storedResultsLabel = "holdfast/results/v1"
	// resultsPerReport keeps the largest results within the size of a command.
	resultsPerReport = 8
)

func (f folder) storedResults() string { return f.path("results") }

// storedResults are those that an earlier incarnation left.
type storedResults struct {
	mu      sync.Mutex // held during a call, so that no registration overtakes it
	loaded  bool
	done    bool // the file is gone, or was never there
	pending []fsm.Report

	writing sync.Mutex // held while this incarnation stores its own
}

// storeResultsAsTheyCome keeps the file current while a node stops, since it may be killed before it gives up. The leader
// can go at any time, so the sign of that is a result which has waited for a whole round.
func (n *Node) storeResultsAsTheyCome(ctx context.Context) {
	var seen, stored []string
	for ctx.Err() == nil {
		waiting := tasksOf(n.worker.Unreported())
		isStuck := len(waiting) > 0 && slices.Contains(seen, waiting[0]) // the oldest
		if isStuck && !slices.Equal(waiting, stored) {
			stored = waiting
			n.storeResults()
		}
		seen = waiting
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
}

// storeResults replaces the file. A worker that has results has registered, so no earlier ones are pending.
func (n *Node) storeResults() {
	n.storedResults.writing.Lock()
	defer n.storedResults.writing.Unlock()
	ends := n.worker.Unreported()
	if len(ends) == 0 {
		return
	}
	var reports []fsm.Report
	for part := range slices.Chunk(ends, resultsPerReport) {
		reports = append(reports, fsm.Report{Node: fsm.NodeID(n.id), Incarnation: n.incarnation, Reports: part})
	}
	if err := writeResults(n.folder.storedResults(), n.creds.storeKey, reports); err != nil {
		n.log.Error("could not store the results that no leader has taken, so their tasks may run again", "tasks", tasksOf(ends), "error", err)
		return
	}
	n.log.Info("stored the results that no leader has taken: start this node before the servers", "results", len(ends))
}

func tasksOf(ends []fsm.AttemptReport) (tasks []string) {
	for _, end := range ends {
		tasks = append(tasks, end.Task.String())
	}
	return tasks
}

func writeResults(path string, key storage.Key, reports []fsm.Report) error {
	var file bytes.Buffer
	sealed, err := storage.NewSealWriter(&file, key.Subkey(storedResultsLabel), storedResultsLabel)
	if err != nil {
		return err
	}
	for _, report := range reports {
		if err := rpc.WriteFrame(sealed, report); err != nil {
			return err
		}
	}
	if err := sealed.Close(); err != nil {
		return err
	}
	return writePrivate(path, file.Bytes())
}

// readResults also returns what precedes any damage.
func readResults(path string, key storage.Key) (reports []fsm.Report, _ error) {
	file, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	sealed, err := storage.NewSealReader(bytes.NewReader(file), key.Subkey(storedResultsLabel), storedResultsLabel)
	if err != nil {
		return nil, err
	}
	for {
		var report fsm.Report
		if err := rpc.ReadFrame(sealed, &report); errors.Is(err, io.EOF) {
			return reports, nil
		} else if err != nil {
			return reports, err
		}
		reports = append(reports, report)
	}
}

// reportStoredResults returns nil once none is left. After an error, call it again.
func (n *Node) reportStoredResults(ctx context.Context) error {
	stored, path := &n.storedResults, n.folder.storedResults()
	stored.mu.Lock()
	defer stored.mu.Unlock()
	if !stored.loaded {
		var err error
		stored.pending, err = readResults(path, n.creds.storeKey)
		stored.loaded, stored.done = true, errors.Is(err, fs.ErrNotExist)
		if err != nil && !stored.done {
			n.log.Error("could not read the results that were stored at the last stop, so their tasks may run again", "file", path, "error", err)
		}
	}
	if stored.done {
		return nil
	}
	for len(stored.pending) > 0 {
		report := stored.pending[0]
		err := n.askLeader(ctx, methodStoredResults, report, func(ctx context.Context) error { return n.storedResultsHere(ctx, report) })
		refusal, refused := errors.AsType[*rpc.Error](err)
		if refused && (refusal.Code == rpc.CodeInvalid || refusal.Code == rpc.CodeNotFound || refusal.Code == rpc.CodeForbidden) {
			n.log.Warn("the leader refused stored results, so their tasks may run again", "tasks", tasksOf(report.Reports), "error", err)
		} else if err != nil {
			return err
		}
		stored.pending = stored.pending[1:]
	}
	stored.done = true
	if err := os.Remove(path); err != nil { // reporting them again changes nothing
		n.log.Warn("could not remove the results that have been reported", "error", err)
	}
	return nil
}

func (n *Node) answerStoredResults(ctx context.Context, peer string, body []byte) (any, error) {
	var report fsm.Report
	if err := rpc.Decode(body, &report); err != nil {
		return nil, rpc.Errorf(rpc.CodeInvalid, "stored results of node %s: %v", peer, err)
	}
	if string(report.Node) != peer {
		return nil, rpc.Errorf(rpc.CodeForbidden, "node %s reports for %s", peer, report.Node)
	}
	if !n.group.Leader().Self {
		return nil, n.leaderError(&consensus.NotLeaderError{})
	}
	return nil, n.storedResultsHere(ctx, report)
}

// storedResultsHere is the leader's part.
func (n *Node) storedResultsHere(ctx context.Context, report fsm.Report) error {
	result, err := n.leader.ReportStored(ctx, report)
	if err != nil {
		return n.leaderError(err)
	}
	if result.Code != fsm.OK {
		return rpc.Errorf(rpc.CodeInvalid, "%s", result.Detail)
	}
	n.log.Info("a worker has reported the results that it stored at its last stop", "node", report.Node, "results", len(report.Reports), "accepted", result.Count)
	return nil
}
