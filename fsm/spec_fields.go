package fsm

import (
	"time"

	"holdfast/fsm/internal/wire"
)

// specField returns one encoded field of a spec without decoding the rest, or nil.
func specField(spec []byte, key uint64) []byte {
	w := wire.NewReader(spec)
	for f := w.Fields(); f.Next(&w); w.Skip(wire.MaxDepth) {
		if f.Key == key {
			return w.Raw(MaxSpecBytes)
		}
	}
	return nil
}

// specGrace reads Spec.KillGrace of a canonical encoding, without decoding the rest.
func specGrace(spec []byte) time.Duration {
	w := wire.NewReader(spec)
	for f := w.Fields(); f.Next(&w) && f.Key <= 9; w.Skip(wire.MaxDepth) {
		if f.Key == 9 {
			return time.Duration(w.Uint(uint64(maxGrace)))
		}
	}
	return 0
}

// Template returns the spec of the step's tasks. Validate ensures that it decodes.
func (s *StepPlan) Template() *Spec {
	spec := new(Spec)
	_ = Unmarshal(s.Spec, spec)
	return spec
}

// Inherited reports whether a destination, which may be nil, came to a cluster in the backup of another.
func (to *OutputTo) Inherited(clusterID string) bool {
	return to != nil && to.Cluster != "" && to.Cluster != clusterID
}
