package strictjson

import (
	"runtime"
	"strings"
	"testing"

	"holdfast/chaos/suite"
)

// liveHeap collects twice, because what is in a sync.Pool survives one collection.
func liveHeap() int64 {
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestSizeIsNearWhatDecodeKeeps(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	type item struct {
		Text   string            `json:"text"`
		Values map[string]string `json:"values"`
	}
	type document struct {
		Items []item `json:"items" maxItems:"100000"`
	}
	// The text is too long for the decoder to share one copy among the elements.
	for _, element := range []string{`{}`, `{"text":"` + strings.Repeat("x", 300) + `"}`, `{"values":{"a":"b"}}`, `{"values":{"a":"b","c":"d","e":"f"}}`} {
		data := []byte(`{"items":[` + strings.Repeat(element+",", 50_000) + element + `]}`)
		decoded := new(document)
		if err := Decode(data, decoded); err != nil {
			t.Fatal(err)
		}
		// What is freed with the document is its own, whatever earlier tests have left on the heap.
		withDocument := liveHeap()
		decoded.Items = nil
		kept := withDocument - liveHeap()
		size := Size(data, *decoded)
		if size < kept/2 || size > 3*kept {
			t.Errorf("%s: Size is %d, and Decode keeps %d", element, size, kept)
		}
	}
}
