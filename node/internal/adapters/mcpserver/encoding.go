package mcpserver

import (
	"bytes"
	"fmt"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/transform"
)

// encodingAliases are Python's names that no standard has.
var encodingAliases = map[string]string{
	"latin-1": "latin1", "utf-16-le": "utf-16le", "utf-16-be": "utf-16be", "cp932": "shift_jis", "mac_roman": "macintosh",
}

// findEncoding refuses an encoding in which a page's meaning depends on earlier pages.
func findEncoding(name string) (encoding.Encoding, error) {
	label := strings.ToLower(name)
	if alias, ok := encodingAliases[label]; ok {
		label = alias
	}
	found, _ := ianaindex.IANA.Encoding(label) // nil if it is unknown
	if found == nil {
		found, _ = htmlindex.Get(label)
	}
	standard := ""
	if found != nil {
		standard, _ = ianaindex.IANA.Name(found)
	}
	stateful := standard == "UTF-16" || standard == "HZ-GB-2312" || strings.HasPrefix(standard, "ISO-2022")
	if standard == "" || stateful {
		return nil, fmt.Errorf("encoding %.64q is not supported: use a name such as latin1, windows-1252, shift_jis, gbk, utf-16le or utf-16be", name)
	}
	return found, nil
}

// decodePrefix returns the text of data, and how many bytes that took. Unless data is the
// last, it leaves out a character that is incomplete.
func decodePrefix(e encoding.Encoding, data []byte, last bool) (text string, used int, err error) {
	const maxGrowth = 4 // bytes of UTF-8 for each byte
	out := make([]byte, maxGrowth*len(data))
	written, used, err := e.NewDecoder().Transform(out, data, last)
	if err == transform.ErrShortSrc {
		err = nil
	}
	return string(out[:written]), used, err
}

// encodingAdvice is for a page that comes back as base64. It is empty if that is no text.
func encodingAdvice(data []byte) string {
	switch {
	case bytes.HasPrefix(data, []byte("\xff\xfe")):
		return "To read it as text, set encoding to utf-16le."
	case bytes.HasPrefix(data, []byte("\xfe\xff")):
		return "To read it as text, set encoding to utf-16be."
	case bytes.IndexByte(data, 0) < 0:
		return "If it is text, set encoding, such as latin1 or windows-1252."
	}
	return ""
}
