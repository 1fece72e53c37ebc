package blobs

import (
	"testing"

	"holdfast/consensus"
	"holdfast/fsm"
)

func TestNewServerDoesNotWaitForLostChunks(t *testing.T) {
	voter := consensus.Member{Voter: true}
	self := inventory{Member: voter, answered: true, holds: []byte{0}}
	for name, c := range map[string]struct {
		other inventory
		waits bool
	}{
		"a voter holds it":    {inventory{Member: voter, answered: true, holds: []byte{1}}, true},
		"a replica holds it":  {inventory{answered: true, holds: []byte{1}}, true},
		"a voter is silent":   {inventory{Member: voter}, true},
		"nobody holds it":     {self, false},
		"a replica is silent": {inventory{}, false},
	} {
		if waits := len(obtainable([]inventory{self, c.other}, make([]fsm.Blob, 1))) > 0; waits != c.waits {
			t.Errorf("%s: waits is %t", name, waits)
		}
	}
}
