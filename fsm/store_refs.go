package fsm

// Refs receives what rows and specs refer to in the blob store. A collection deletes everything else.
type Refs interface {
	// Blob adds a blob. The digest may be empty.
	Blob(namespace, digest string)
	// Outputs adds a task's outputs, which then outlast the task. The ID may be 0.
	Outputs(namespace string, task TaskID)
}

// RefScan is one pass over the references of all tables; see Table.Refs and View.AddRefs.
type RefScan struct {
	Refs
	View View
	Now  int64 // Unix ns, for rows that keep things up to an age

	steps []stepOutputs // see addStepOutputs
}

// addRows calls Table.Refs for every row.
func (scan *RefScan) addRows() {
	for s, def := range tableDefs {
		if def == nil || def.refs == nil {
			continue
		}
		for _, row := range scan.View.rows(uint8(s)) {
			def.refs(row, scan)
		}
	}
}
