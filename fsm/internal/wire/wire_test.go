package wire

import (
	"testing"

	"github.com/fxamacker/cbor/v2"
)

// FuzzWire compares the strict reader with the library on arbitrary items.
func FuzzWire(f *testing.F) {
	f.Add([]byte{0xa1, 0x01, 0x83, 0x20, 0x41, 0x00, 0xf5})
	f.Add([]byte("\xa2\x01\x63job\x02\x81\x69/bin/true"))
	f.Fuzz(func(t *testing.T, b []byte) {
		w := NewReader(b)
		w.Skip(MaxDepth)
		if w.End() == nil && cbor.Wellformed(b) != nil {
			t.Fatalf("accepted % x, which the library refuses", b)
		}
	})
}
