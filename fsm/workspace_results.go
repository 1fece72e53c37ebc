package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

const (
	// MaxProcessResults is how many results of background processes a workspace keeps.
	MaxProcessResults = 16
	// maxNamespaceResultBytes bounds the output in a namespace's ProcessResults. It is that of 64 full rows.
	maxNamespaceResultBytes = 4 << 20
)

// WorkspaceResults are the results of background processes that nobody had read when their workspace stopped.
type WorkspaceResults struct {
	Namespace string          `cbor:"1,keyasint"`
	Name      string          `cbor:"2,keyasint"`
	Results   []CommandResult `cbor:"3,keyasint"` // oldest first, each with at most MaxTailBytes of output
	At        int64           `cbor:"4,keyasint"` // of the latest addition
}

// ProcessResults has keys of Workspaces.
var ProcessResults = DefineTable(Table[WorkspaceResults]{
	Name: "process_results", Section: 23, Level: ProcessResultsLevel, Backup: BackupReplace,
	Key: func(r WorkspaceResults) string { return r.Namespace + "/" + r.Name },
})

// RecordResults adds to the ProcessResults of a workspace whose current attempt is ending.
type RecordResults struct {
	By      WorkspaceAttempt `cbor:"1,keyasint"`
	Results []CommandResult  `cbor:"2,keyasint"`
}

func (c *RecordResults) validate() error {
	if len(c.Results) == 0 || len(c.Results) > MaxProcessResults {
		return fmt.Errorf("there are %d results, want 1 to %d", len(c.Results), MaxProcessResults)
	}
	for _, r := range c.Results {
		if len(r.Output) > MaxTailBytes {
			return fmt.Errorf("a process's result has at most %d bytes of output", MaxTailBytes)
		}
		if err := (&RecordCommand{Result: r}).validate(); err != nil {
			return err
		}
	}
	return nil
}

// CmdRecordResults applies RecordResults. The first result of a process stays.
var CmdRecordResults = DefineCommand(32, "record_results", ProcessResultsLevel, func(tx *Tx, c *RecordResults) Result {
	w, r := c.By.find(tx)
	if r.Code != OK {
		return r
	}
	row, _ := ProcessResults.Get(tx, w.Key())
	results := slices.Clone(row.Results)
	for _, result := range c.Results {
		known := slices.ContainsFunc(results, func(r CommandResult) bool { return r.Process == result.Process })
		if !known {
			result.Task = w.Task
			results = append(results, result)
		}
	}
	results = slices.Delete(results, 0, max(0, len(results)-MaxProcessResults))
	ProcessResults.Put(tx, WorkspaceResults{Namespace: w.Namespace, Name: w.Name, Results: results, At: tx.Now()})
	trimResultOutput(tx, w.Namespace)
	return Result{}
})

// trimResultOutput drops the output of a namespace's oldest rows until the rest fits. Exit codes stay.
func trimResultOutput(tx *Tx, namespace string) {
	rows := ProcessResults.List(tx, namespace+"/")
	slices.SortStableFunc(rows, func(a, b WorkspaceResults) int { return cmp.Compare(b.At, a.At) })
	total := 0
	for _, row := range rows {
		size := 0
		for _, r := range row.Results {
			size += len(r.Output)
		}
		total += size
		if size == 0 || total <= maxNamespaceResultBytes {
			continue
		}
		row.Results = slices.Clone(row.Results)
		for i := range row.Results {
			r := &row.Results[i]
			r.Truncated = r.Truncated || len(r.Output) > 0
			r.Output = nil
		}
		ProcessResults.Put(tx, row)
	}
}

func forgetProcessResults(tx *Tx, key string) {
	if _, has := ProcessResults.Get(tx, key); has {
		ProcessResults.Delete(tx, key)
	}
}
