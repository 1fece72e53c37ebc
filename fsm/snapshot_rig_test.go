package fsm

import "bytes"

func (r *rig) backUp() []byte {
	var backup bytes.Buffer
	snap := r.s.Snapshot()
	defer snap.Release()
	if _, err := snap.WritePortable(&backup); err != nil {
		r.t.Fatal(err)
	}
	return backup.Bytes()
}

func (r *rig) restoreWith(backup []byte, o RestoreOptions) RestoreOutcome {
	r.t.Helper()
	var merged bytes.Buffer
	outcome, err := r.s.MergePortableWith(bytes.NewReader(backup), &merged, o)
	if err == nil {
		err = r.s.Restore(&merged)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return outcome
}

// reload replaces the state by its snapshot, which checks that it is consistent.
func (r *rig) reload() {
	r.t.Helper()
	var full bytes.Buffer
	snap := r.s.Snapshot()
	_, err := snap.WriteTo(&full)
	snap.Release()
	if err == nil {
		err = r.s.Restore(&full)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}
