package textfile

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"holdfast/internal/lazyregexp"
)

var (
	storedLineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")
	leadingMarks   = lazyregexp.New(`(?m)^\x{feff}+`)
	// yamlComment matches a line with a comment that follows no quote. Its group is what precedes the comment.
	yamlComment = lazyregexp.New(`(?m)^([^"'\r\n]*?[ \t])??#[^\r\n]*`)
)

// DecodeStored is [Read] for a file that stored data depends on: a passphrase, a key,
// a node's configuration or a client's profiles. It also takes UTF-16 without a byte
// order mark, and drops a mark only at the start of a line.
//
// Backups and sealed data directories are encrypted with its result, or with raw where
// it fails. So neither the result nor what it refuses may ever change. That includes
// random bytes that happen to be valid UTF-16.
func DecodeStored(name string, raw []byte, limit int) ([]byte, error) {
	text := raw
	if utf16 := guessUTF16(raw); utf16 != nil {
		// Both replace what they cannot convert, and do not fail.
		text, _ = utf16.NewDecoder().Bytes(raw)
		again, _ := utf16.NewEncoder().Bytes(text)
		if !bytes.Equal(again, raw) {
			return nil, &Error{File: name, Err: errBrokenUTF16}
		}
	}
	text = leadingMarks().ReplaceAll([]byte(storedLineEnds.Replace(string(text))), nil)
	if len(text) > limit {
		return nil, tooLong(name, limit)
	}
	if err := checkText(text, 1); err != nil {
		return nil, inFile(name, err)
	}
	return text, nil
}

// guessUTF16 goes by a byte order mark, or by a first character that has one NUL byte.
func guessUTF16(raw []byte) encoding.Encoding {
	switch {
	case len(raw) < 2:
		return nil
	case string(raw[:2]) == markLittleEndian, raw[0] != 0 && raw[1] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case string(raw[:2]) == markBigEndian, raw[0] == 0 && raw[1] != 0:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	}
	return nil
}

// ReadStoredYAML is [DecodeStoredYAML] for the file at path.
func ReadStoredYAML(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	rawLimit := 4*limit + len(markLittleEndian) // a line end in UTF-16 has four bytes
	raw, err := io.ReadAll(io.LimitReader(f, int64(rawLimit)+1))
	if err != nil {
		return nil, err
	}
	if len(raw) > rawLimit {
		return nil, tooLong(path, limit)
	}
	return DecodeStoredYAML(path, raw, limit)
}

// DecodeStoredYAML is [DecodeStored] for YAML. Its comments may be in any 8-bit
// encoding, as in the configurations and profiles of 0.1.0.
func DecodeStoredYAML(name string, raw []byte, limit int) ([]byte, error) {
	text, err := DecodeStored(name, raw, limit)
	if errors.Is(err, errNotUTF8) {
		return DecodeStored(name, yamlComment().ReplaceAll(raw, []byte("$1")), limit)
	}
	return text, err
}
