package agent

import (
	"bytes"
	"testing"
)

func FuzzRead(f *testing.F) {
	var valid bytes.Buffer
	if err := Write(&valid, Reply{Exit: &Exit{Status: 9}}); err != nil {
		f.Fatal(err)
	}
	f.Add(append(valid.Bytes(), "data"...))
	f.Add([]byte("\xff\xff\xff\xff{}"))
	f.Fuzz(func(t *testing.T, input []byte) {
		r := bytes.NewReader(input)
		var reply Reply
		if Read(r, &reply) != nil {
			return
		}
		size := int(input[0])<<24 | int(input[1])<<16 | int(input[2])<<8 | int(input[3])
		if size > maxMessageBytes || r.Len() != max(0, len(input)-4-size) {
			t.Errorf("a message of %d bytes left %d of %d", size, r.Len(), len(input))
		}
	})
}
