package fsm

import (
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/fsm/internal/rowtree"
)

func TestCompactChunkKeepsEveryField(t *testing.T) {
	var b Blob
	fillSample(reflect.ValueOf(&b).Elem(), "")
	b.Parts = nil
	if packed := Blobs.rowOf(Blobs.entryOf(b)); !reflect.DeepEqual(packed, b) {
		t.Errorf("%+v became %+v", b, packed)
	}
	b.Pack, b.Offset = "", 0
	e := Blobs.entryOf(b)
	if _, compact := e.Value.(*compactChunk); !compact || !reflect.DeepEqual(Blobs.rowOf(e), b) {
		t.Errorf("%+v became %+v, in a %T", b, Blobs.rowOf(e), e.Value)
	}
}

func TestRowOfAChunkIsSmall(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	const rows, mostBytes = 50_000, 260
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	var tree *rowtree.Tree
	before := heap()
	for i := range rows {
		b := Blob{Namespace: "default", Digest: fmt.Sprintf("%064x", i), Object: fmt.Sprintf("%026d", i), KeyID: strings.Repeat("k", 16), S3Dir: strings.Repeat("d", 32)}
		tree = tree.Put(Blobs.entryOf(b))
	}
	if each := (heap() - before) / rows; each > mostBytes {
		t.Errorf("a row takes %d bytes", each)
	}
	runtime.KeepAlive(tree)
}
