package blobs

import (
	"strings"
	"testing"

	"holdfast/consensus"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

func TestRestoredChunkIsNotLostUntilTheNextCensus(t *testing.T) {
	state := statetest.New(t)
	chunk := fsm.Blob{Namespace: fsm.DefaultNamespace, Digest: strings.Repeat("a", 64), Size: 1, Object: "OLD"}
	state.Must(fsm.CmdPutBlob, fsm.PutBlob{Blob: chunk})
	server := consensus.Member{ID: "s", Voter: true, Leader: true}
	counted := tally([]inventory{{Member: server, answered: true, holds: []byte{0}}}, []fsm.Blob{chunk}, func(fsm.Blob) bool { return true })
	lost := func() int { return counted.withoutRepaired(state.State).redundancy([]consensus.Member{server}).Lost }
	before := lost()
	chunk.Object = "NEW"
	state.Must(fsm.CmdPutBlob, fsm.PutBlob{Blob: chunk, Replaces: "OLD"})
	if after := lost(); before != 1 || after != 0 {
		t.Errorf("%d chunks are lost before the restore, and %d after it", before, after)
	}
}
