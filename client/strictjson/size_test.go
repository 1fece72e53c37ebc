package strictjson

import (
	"runtime"
	"strings"
	"testing"
)

func TestSizeIsNearWhatDecodeKeeps(t *testing.T) {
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
		var before, after runtime.MemStats
		var decoded document
		runtime.GC()
		runtime.ReadMemStats(&before)
		if err := Decode(data, &decoded); err != nil {
			t.Fatal(err)
		}
		runtime.GC()
		runtime.ReadMemStats(&after)
		kept, size := int64(after.HeapAlloc)-int64(before.HeapAlloc), Size(data, decoded)
		if size < kept/2 || size > 3*kept {
			t.Errorf("%s: Size is %d, and Decode keeps %d", element, size, kept)
		}
	}
}
