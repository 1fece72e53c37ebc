package fsm

// AddRefs adds what all tables refer to at a time in Unix ns. It is no part of applying the log.
// The specs of unfinished tasks are in no table: see Spec.AddRefs.
func (v View) AddRefs(refs Refs, now int64) {
	scan := &RefScan{Refs: refs, View: v, Now: now}
	scan.addRows()
	scan.addStepOutputs()
}
