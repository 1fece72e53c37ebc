package textfile

import (
	"bytes"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
)

// fromWindows1252 converts text that is not UTF-8, unless it looks like something else again:
// UTF-16, damaged UTF-8, or a script in which whole words are outside ASCII.
func fromWindows1252(raw []byte) (text []byte, converted bool) {
	const maxRun = 3 // bytes outside ASCII in a row, as in "Größe" or "ção"
	if utf8.Valid(raw) || bytes.IndexByte(raw, 0) >= 0 {
		return raw, false
	}
	text = make([]byte, 0, len(raw))
	run := 0
	for i, b := range raw {
		if b < utf8.RuneSelf {
			text = append(text, b)
			run = 0
			continue
		}
		run++
		c := charmap.Windows1252.DecodeByte(b)
		_, utf8Bytes := utf8.DecodeRune(raw[i:])
		if run > maxRun || utf8Bytes > 1 || c == utf8.RuneError {
			return raw, false
		}
		text = utf8.AppendRune(text, c)
	}
	return text, true
}
