package mcpserver

import (
	"strings"
	"testing"
)

func TestPagesAreDecodedOnlyWhenAsked(t *testing.T) {
	for _, c := range []struct{ encoding, file, want string }{
		{"Latin-1", "Z\xfcrich;\x80\xa9\xb0\xb0\xb0\n", "Zürich;\u0080©°°°\n"},
		{"cp1252", "5 \x80\x80\x80\x80", "5 €€€€"},
		{"shift_jis", "a\x93\xfa\x96\x7b\x8c\xea", "a日本語"},
		{"utf-16le", "a\x00\x3d\xd8\x00\xde\x3d\xd8\x00\xde", "a😀😀"},
		{"utf-8", "aaa€€", "aaa€€"},
	} {
		for size := range 8 {
			var text string
			for p := (page{More: true}); p.More; text += p.Content {
				var err error
				from := p.NextOffset
				p, err = new(call).readPage(pageArgs{from, size, c.encoding}, strings.NewReader(c.file[from:]))
				if err != nil || p.Base64 || p.Notice != "" || p.NextOffset == from {
					t.Fatalf("%s: got %+v, %v", c.encoding, p, err)
				}
			}
			if text != c.want {
				t.Errorf("%s in pages of %d: got %q, want %q", c.encoding, size, text, c.want)
			}
		}
	}
	for file, advice := range map[string]string{"Z\xfcrich": "latin1", "\xff\xfea\x00": "utf-16le", "\x00\xfc": ""} {
		p, err := pageArgs{}.read(strings.NewReader(file))
		if err != nil || !p.Base64 || !strings.Contains(p.Notice, advice) || (p.Notice == "") != (advice == "") {
			t.Errorf("%q: got %+v, %v", file, p, err)
		}
	}
	if p, _ := (pageArgs{Encoding: "utf-8"}).read(strings.NewReader("Z\xfcrich")); p.Notice == "" {
		t.Errorf("a byte was replaced without a word: %+v", p)
	}
	for _, name := range []string{"klingon", "utf-16", "iso-2022-jp", "iso-2022-kr", "utf-32"} {
		if _, err := (pageArgs{Encoding: name}).read(strings.NewReader("a")); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

func TestEditKeepsTheEncoding(t *testing.T) {
	for _, c := range []struct {
		file       string
		args       editArgs
		want, says string // the file, and part of the notice or error
	}{
		{"Z\xfcrich\r\n", editArgs{OldText: "Zürich", NewText: "Köln\nBonn", Encoding: "latin1"}, "K\xf6ln\r\nBonn\r\n", ""},
		{"\xff\xfea\x00", editArgs{OldText: "a", NewText: "ü", Encoding: "utf-16le"}, "\xff\xfe\xfc\x00", ""},
		{"\xfc a", editArgs{OldText: "a", NewText: "b"}, "\xfc b", ""},
		{"\xfc a", editArgs{OldText: "a", NewText: "ö"}, "\xfc ö", "written as UTF-8"},
		{"\xfc a", editArgs{OldText: "ü"}, "", "set encoding"},
		{"\xfc a", editArgs{OldText: "a", NewText: "€", Encoding: "latin1"}, "", "latin1 lacks"},
		{"\xfc a", editArgs{OldText: "a", Encoding: "utf-8"}, "", "not valid utf-8"},
	} {
		got, r, err := c.args.edit([]byte(c.file))
		said := r.Notice
		if err != nil {
			said = err.Error()
		}
		if string(got) != c.want || !strings.Contains(said, c.says) || (said == "") != (c.says == "") {
			t.Errorf("%q, %+v: got %q and %q", c.file, c.args, got, said)
		}
	}
}
