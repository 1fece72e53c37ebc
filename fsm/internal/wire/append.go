package wire

// AppendHead appends a data item's head in its shortest form.
func AppendHead(b []byte, major byte, v uint64) []byte {
	m := major << 5
	switch {
	case v < 24:
		return append(b, m|byte(v))
	case v < 1<<8:
		return append(b, m|24, byte(v))
	case v < 1<<16:
		return append(b, m|25, byte(v>>8), byte(v))
	case v < 1<<32:
		return append(b, m|26, byte(v>>24), byte(v>>16), byte(v>>8), byte(v))
	}
	return append(b, m|27, byte(v>>56), byte(v>>48), byte(v>>40), byte(v>>32),
		byte(v>>24), byte(v>>16), byte(v>>8), byte(v))
}

// MapWriter writes a map with unsigned keys, leaving out zero values, as the
// library does with omitempty. The head is written first with the greatest
// number of pairs that the record can have (below 24, so one byte) and
// corrected at the end.
type MapWriter struct {
	Buf  []byte
	head int
	n    byte
}

// NewMapWriter starts a map at the end of b.
func NewMapWriter(b []byte) MapWriter {
	return MapWriter{Buf: append(b, MajorMap<<5), head: len(b)}
}

// Key starts a pair. The caller appends its value to Buf.
func (f *MapWriter) Key(k uint64) {
	f.Buf = AppendHead(f.Buf, MajorUint, k)
	f.n++
}

// Uint writes an unsigned integer.
func (f *MapWriter) Uint(k, v uint64) {
	if v != 0 {
		f.Key(k)
		f.Buf = AppendHead(f.Buf, MajorUint, v)
	}
}

// Int writes a signed integer.
func (f *MapWriter) Int(k uint64, v int64) {
	if v != 0 {
		f.Key(k)
		f.Buf = appendInt(f.Buf, v)
	}
}

// Text writes a text string.
func (f *MapWriter) Text(k uint64, v string) {
	if v != "" {
		f.Key(k)
		f.Buf = append(AppendHead(f.Buf, MajorText, uint64(len(v))), v...)
	}
}

// Bytes writes a byte string.
func (f *MapWriter) Bytes(k uint64, v []byte) {
	if len(v) > 0 {
		f.Key(k)
		f.Buf = append(AppendHead(f.Buf, MajorBytes, uint64(len(v))), v...)
	}
}

// Texts writes an array of text strings.
func (f *MapWriter) Texts(k uint64, list []string) {
	if len(list) == 0 {
		return
	}
	f.Key(k)
	f.Buf = AppendHead(f.Buf, MajorArray, uint64(len(list)))
	for _, v := range list {
		f.Buf = append(AppendHead(f.Buf, MajorText, uint64(len(v))), v...)
	}
}

// Bool writes a boolean.
func (f *MapWriter) Bool(k uint64, v bool) {
	if v {
		f.Key(k)
		f.Buf = append(f.Buf, MajorOther<<5|21)
	}
}

// Done corrects the head and returns the buffer.
func (f *MapWriter) Done() []byte {
	f.Buf[f.head] = MajorMap<<5 | f.n
	return f.Buf
}

func appendInt(b []byte, v int64) []byte {
	if v < 0 {
		return AppendHead(b, MajorNeg, uint64(-1-v))
	}
	return AppendHead(b, MajorUint, uint64(v))
}
