package textfile

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Releases since 0.2.0 encrypted data with these results. Never change a case.
func TestStoredSecretsKeepTheirText(t *testing.T) {
	const notText = "" // the secret is the file's bytes
	little, big := binary.LittleEndian, binary.BigEndian
	cases := map[string]string{
		wide(little, "Größe 😀\r\n"):               "Größe 😀\n",
		wide(big, "Größe 😀\r\n"):                  "Größe 😀\n",
		wide(little, "\ufeffa\ufffd"):             "a\ufffd",
		"\ufeff\ufeffa\ufeffb\r\ufeff\nc":         "a\ufeffb\n\nc",
		"\x9c\x00\x11\x7f\xe3\x42":                "\u009c\u7f11\u42e3", // random bytes
		"\x9c\x00\x11\xd8\xe3\x42":                notText,              // a lone surrogate
		"\xff\xfe\x11\x7f\xe3":                    notText,              // half a character
		"\xff\xfe\x00\x00a\x00\x00\x00":           notText,              // UTF-32
		"Gr\xf6\xdfe\r\n":                         notText,              // Windows-1252
		"\ufeffGr\xf6\xdfe\r\n":                   notText,
		"ab\x00c":                                 notText,
		wide(little, "a"+strings.Repeat("語", 22)): notText, // longer than the limit as UTF-8
	}
	for _, raw := range encodings("Größe 😀\n") {
		cases[raw] = "Größe 😀\n"
	}
	for raw, want := range cases {
		got, err := DecodeStored("f", []byte(raw), 64)
		if string(got) != want || (err != nil) != (want == notText) {
			t.Errorf("%q gives %q and %v, want %q", raw, got, err, want)
		}
	}
}

func TestStoredYAML(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for raw, want := range map[string]string{
		wide(binary.LittleEndian, "a: ü\r\n"):       "a: ü\n",
		"# l'\xe9t\xe9\r\na: b#c # Gr\xf6\xdfe\r\n": "\na: b#c \n",
		"# note\na: Gr\xf6\xdfe\n":                  path + " line 2: " + errNotUTF8.Error(),
		"a: 'b #\xf6'\n":                            path + " line 1: " + errNotUTF8.Error(),
		strings.Repeat("a", 1000):                   path + ": more than 64 bytes of text",
	} {
		if err := os.WriteFile(path, []byte(raw), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := ReadStoredYAML(path, 64)
		if string(got) != want && fmt.Sprint(err) != want {
			t.Errorf("%q gives %q and %v, want %q", raw, got, err, want)
		}
	}
}
