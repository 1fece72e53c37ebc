package remote

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"sync"
)

// Values travel as JSON, because that costs nothing until it is used. Initializing gob or CBOR would delay each job and each command.

// exactStrings encodes strings as bytes, since arguments and variables need not be UTF-8.
var exactStrings = sync.OnceValue(func() json.Options {
	marshal := func(text string) ([]byte, error) { return json.Marshal([]byte(text)) }
	unmarshal := func(value []byte, text *string) error {
		var data []byte
		err := json.Unmarshal(value, &data)
		*text = string(data)
		return err
	}
	return json.JoinOptions(json.WithMarshalers(json.MarshalFunc(marshal)), json.WithUnmarshalers(json.UnmarshalFunc(unmarshal)))
})

// Encode sends a value to a Decoder, in one write.
func Encode(w io.Writer, value any) error {
	text, err := json.Marshal(value, exactStrings())
	if err == nil {
		_, err = w.Write(text)
	}
	return err
}

// Decoder reads what Encode has written. It may read beyond a value.
type Decoder struct{ values *jsontext.Decoder }

// NewDecoder returns one that takes over a stream.
func NewDecoder(r io.Reader) Decoder { return Decoder{jsontext.NewDecoder(r)} }

// Decode reads the next value.
func (d Decoder) Decode(value any) error {
	return json.UnmarshalDecode(d.values, value, exactStrings())
}
