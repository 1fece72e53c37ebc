package fsm

import "slices"

const maxWorkerAttempts = 32 // per task; older ones are forgotten

type workerAttempt struct {
	Attempt uint32 `cbor:"1,keyasint"`
	Node    NodeID `cbor:"2,keyasint"`
}

// workerHistory lists the earlier attempts of a task that worker-only nodes ran, so
// that no other worker can supply their output. The task names its latest node.
type workerHistory struct {
	Task     TaskID          `cbor:"1,keyasint"`
	Attempts []workerAttempt `cbor:"2,keyasint"`
}

var workerHistories = DefineTable(Table[workerHistory]{
	Name: "worker_attempts", Section: 111, Level: 2, Backup: BackupReplace,
	Key: func(h workerHistory) string { return h.Task.String() },
})

// recordWorkerAttempt runs before a new attempt replaces a task's latest. It writes
// nothing below feature level 2, where there are no worker-only nodes.
func (m *machine) recordWorkerAttempt(t *task) {
	if t.last == "" || !isWorker(m, t.last) {
		return
	}
	h, _ := workerHistories.Get(m, t.id.String())
	kept := h.Attempts[max(0, len(h.Attempts)+1-maxWorkerAttempts):]
	workerHistories.Put(m, workerHistory{t.id, append(slices.Clone(kept), workerAttempt{t.attempt, t.last})})
}

func (m *machine) forgetWorkerAttempts(t *task) {
	m.forgetEarlierLogs(t)
	if t.attempt > 1 && workerHistories.Len(m) > 0 {
		workerHistories.Delete(m, t.id.String())
	}
}

// WorkerOf returns the worker-only node that ran an attempt before a task's latest,
// or "" if none is on record.
func (s *State) WorkerOf(id TaskID, attempt uint32) NodeID {
	h, _ := workerHistories.Get(s, id.String())
	for _, a := range h.Attempts {
		if a.Attempt == attempt {
			return a.Node
		}
	}
	return ""
}
