package textfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	"holdfast/chaos/suite"
)

type job struct {
	Args   []string          `json:"args"`
	Labels map[string]string `json:"labels"`
	Data   []byte            `json:"data"`
	Keep   *bool             `json:"keep"`
	limits
}

type limits struct {
	Count  int8  `yaml:"count"`
	Memory int64 `yaml:"memory_bytes"`
}

// transcript lists each value's arguments, or the line of its error.
func transcript(d *Decoder) string {
	var out []string
	for {
		var j job
		err := d.Decode(&j)
		e, bad := errors.AsType[*Error](err)
		switch {
		case err == nil:
			out = append(out, strings.Join(j.Args, ","))
		case err == io.EOF:
			return strings.Join(out, " ")
		case !bad:
			return err.Error()
		case e.Skipped:
			out = append(out, fmt.Sprint("skip@", e.Line))
		default:
			return strings.Join(append(out, fmt.Sprint("stop@", e.Line)), " ")
		}
	}
}

func wide(order binary.ByteOrder, s string) string {
	b, _ := binary.Append(nil, order, utf16.Encode([]rune(s)))
	return string(b)
}

func encodings(text string) map[string]string {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string]string{
		"clean": text, "BOM": "\ufeff" + text, "CRLF": crlf, "CR": strings.ReplaceAll(text, "\n", "\r"),
		"UTF-16LE": wide(binary.LittleEndian, "\ufeff"+crlf), "UTF-16BE": wide(binary.BigEndian, "\ufeff"+text),
	}
}

const good = `{"args":["ok"]}` + "\n"

var streams = []struct{ text, want string }{
	{"args: [ü😀]\n---\n# off\n---\nargs: [b]\n", "ü😀 b"},
	{"%YAML 1.2\n---\nargs: [007, 1.10, !!str 0x1f, no, 2026-01-02, '~']", "007,1.10,0x1f,no,2026-01-02,~"},
	{"- &a {args: [a]}\n- &b\n  args: [b]\n  <<: *a\n- <<: [*b, *a]\n- {<<: *a, x: 1}\n---\n*b\n", "a b b skip@6 b"},
	{"\n  - args:\n    - |\n      - a\n  - args: [b]\n", "- a\n b"},
	{"args:\n- a\n- b\n", "a,b"},
	{"- args: [~]\n-\n- Args: [c]\n", "skip@1 skip@2 c"},
	{"# nothing\n", ""},
	{good + "\n\ufeff" + good, "ok ok"},
	{`{"Args":[]}` + "\n" + good + "null\n" + good, "skip@1 ok skip@3 ok"},
	{good + `{"args":["x"]` + "\n" + good + "oops\n\n" + good, "ok skip@2 ok skip@4 ok"},
	{`{"args":` + "\n" + good, "skip@1 ok"},
	{good + `{"args":`, "ok stop@2"},
	{"[" + good + ",{\n\"args\":[1]},\n" + good + "]", "ok skip@3 ok"},
	{"[" + good + good + "]", "ok stop@2"},
	{"[" + good + "]\n[]", "ok stop@3"},
	{"[" + good, "ok stop@2"},
}

func TestStreams(t *testing.T) {
	for _, c := range streams {
		for encoding, text := range encodings(c.text) {
			piecemeal := NewDecoder("f", iotest.OneByteReader(strings.NewReader(text)))
			piecemeal.chunkSize = 1
			for _, d := range []*Decoder{NewDecoder("f", strings.NewReader(text)), piecemeal} {
				if got := transcript(d); got != c.want {
					t.Errorf("%q as %s, chunks of %d: %q, want %q", c.text, encoding, d.chunkSize, got, c.want)
				}
			}
		}
	}
}

func TestLineEndsAndMarksAcrossBuffers(t *testing.T) {
	for padding := range 12 {
		head := strings.Repeat("x", padding)
		text := head + strings.Repeat("\r\n\ufeff\ufffd\r.", 2000) + "\r"
		want := head + strings.Repeat("\n\ufffd\n.", 2000) + "\n"
		for _, r := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
			if got, err := Read("f", r, MaxSize); err != nil || string(got) != want {
				t.Errorf("after %d bytes: got %d bytes, want %d: %v", padding, len(got), len(want), err)
			}
		}
	}
}

func TestReadErrorIsNotEOF(t *testing.T) {
	for _, text := range []string{"", good, "[" + good + "]", "args: [a]\n"} {
		d := NewDecoder("f", io.MultiReader(strings.NewReader(text), iotest.ErrReader(errors.New("disk failed"))))
		if got := transcript(d); !strings.Contains(got, "disk failed") {
			t.Errorf("%q: %q", text, got)
		}
	}
}

func TestErrors(t *testing.T) {
	bomb := "labels:\n  k0: &k0 [x]\n"
	for i := range 40 {
		bomb += fmt.Sprintf("  k%d: &k%[1]d [*k%d, *k%[2]d]\n", i+1, i)
	}
	for _, c := range []struct{ text, want string }{
		{"args:\n- hush\n- null", "f line 3: args[1]: it is null, want a string: quote it"},
		{"labels: {a: ~}", "labels.a: it is null"},
		{"args:\n- ! hush", "line 2: args[0]: unsupported YAML tag"},
		{"args: [!hush x]", "unsupported YAML tag"},
		{"\nargs: [*hush]", "line 2: invalid YAML: alias without an anchor"},
		{"count: 1\nargs: [hush\nkeep: true", "line 2: invalid YAML"},
		{"labels:\n\ta: hush", "line 2: invalid YAML"},
		{"- {data:hush}", `unknown field "data:..."`},
		{"memory: hush", `unknown field "memory"; did you mean memory_bytes?`},
		{"cuont: 1", "did you mean count?"},
		{"kep: true", "did you mean keep?"},
		{"dada: hush", "did you mean data?"},
		{`{"argss":[]}`, "did you mean args?"},
		{`{"Labels":{}}`, "did you mean labels?"},
		{"count: 2.5", "fraction"},
		{"count: 128", "out of range"},
		{"count: 1k", "want a whole number"},
		{"memory_bytes: hush", "want a size"},
		{"count: 1\nCount: 2", `line 2: key "count" appears twice`},
		{"\nargs: [\x1b]", "line 2: control character"},
		{"\nargs: [hush\xfc]", "line 2: invalid UTF-8"},
		{"\xff\xfea\x00\n\x00\x00\xd8a\x00", "f: invalid UTF-16"},
		{"\xff\xfe{\x00\"\x00a", "f: invalid UTF-16"},
		{wide(binary.LittleEndian, "args: [ü]\n"), "UTF-16 without a byte order mark"},
		{wide(binary.BigEndian, "args: [a]\n"), "UTF-16 without a byte order mark"},
		{wide(binary.LittleEndian, good), "UTF-16 without a byte order mark"},
		{"{\xa0\"args\":[]}", "Windows-1252; save the file as UTF-8"},
		{"\xff\xfe\x00\x00a\x00\x00\x00", "UTF-32"},
		{"{\"args\":\n[\"\xfc\"]}", "line 2: invalid UTF-8"},
		{`{"args":["\ud800"]}`, "surrogate"},
		{`{"keep":"true"}`, "keep: want true or false"},
		{`{"labels":{"a":"","a":""}}`, `twice`},
		{"```yaml\ncount: 1\n```", "Markdown"},
		{"count:\u00a01\nkeep: true", "line 1 has a no-break space"},
		{"// note\n" + good, "comments are not allowed"},
		{`{"args":[], }`, "remove the comma"},
		{bomb, "aliases expanded"},
		{"&a {<<: *a}", "levels deep"},
		{"args: " + strings.Repeat("[", 99) + strings.Repeat("]", 99), "levels deep"},
		{`{"data":"` + strings.Repeat("x", 2*MaxSize), "larger than 1 MiB"},
		{"data: " + strings.Repeat("x", MaxSize), "larger than 1 MiB"},
	} {
		err := NewDecoder("f", strings.NewReader(c.text)).Decode(new(job))
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%.50q: %v, want %q", c.text, err, c.want)
		}
	}
	for text, want := range map[string]string{bomb: "aliases", "count: 1\n---\ncount: 2": "f line 3: the file has 2"} {
		if err := Unmarshal("f", []byte(text), new(job)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.50q: %v, want %q", text, err, want)
		}
	}
}

func TestUnmarshal(t *testing.T) {
	want := job{[]string{"default"}, map[string]string{"go": "1.20", "gpu": ""}, []byte("hi"), new(true), limits{100, 1 << 30}}
	for encoding, text := range encodings("args:\nlabels: {go: 1.20, gpu: }\ndata: aGk=\nkeep: yes\ncount: 1e2\nmemory_bytes: 1Gi\n---\n") {
		got := job{Args: []string{"default"}}
		err := Unmarshal("f", []byte(text), &got)
		if diff := cmp.Diff(want, got, cmp.AllowUnexported(job{})); err != nil || diff != "" {
			t.Errorf("%s: %v\n%s", encoding, err, diff)
		}
	}
}

func TestStreamMemoryIsFlat(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	liveHeap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	const count = 10_000
	for _, item := range []string{good, "- &a {args: [a]} # note\n", "--- # note\nargs: [a]\n"} {
		d := NewDecoder("f", strings.NewReader(strings.Repeat(item, count+1)))
		d.chunkSize = 1 << 10
		before := liveHeap()
		for range count {
			if err := d.Decode(new(job)); err != nil {
				t.Fatal(err)
			}
		}
		if grown := liveHeap() - before; grown > 512<<10 {
			t.Errorf("%q: the heap grew by %d bytes", item, grown)
		}
		runtime.KeepAlive(d)
	}
}

func TestParseEnv(t *testing.T) {
	const head = "# note\nDIR=/srv\nEMPTY=\nOTHER=a$UNSET\n"
	for line, want := range map[string]string{
		`X=${DIR}/in:$DIR`: "/srv/in:/srv", `export X = 'p$Q1-r' # note`: "p$Q1-r", `X=p\$Q`: "p$Q", `X=p$q$`: "p$q$",
		`X="say \"$DIR\""`: `say "/srv"`, `X="a\\$DIR\\"`: `a\/srv\`, "X=\"a\nb\\n\"": "a\nb\n", `X=C:\dir`: `C:\dir`,
		`X=a#b # c # d`: "a#b", `X= # none`: "", `X=""`: "", `X: voilà`: "voilà", "X=1\nX=2": "2",
	} {
		for encoding, text := range encodings(head + line + "\n") {
			if got, err := ParseEnv("f", []byte(text), "X"); err != nil || !cmp.Equal(got, map[string]string{"X": want}) {
				t.Errorf("%s as %s: %q, %v; want %q", line, encoding, got, err, want)
			}
		}
	}
	t.Setenv("HUSH", "from the environment")
	for _, line := range []string{
		`X=p$HUSH-r`, `X="${HUSH}/"`, `X=$EMPTY`, `X=$OTHER`, `X=${DIR:-a}`, `X=${DIR`, `X="HUSH`, `X='a'HUSH`,
		`X="C:\HUSH"`, `X HUSH`, `set X=HUSH`, "A=\"a\nX=b\nB=c\"",
	} {
		_, err := ParseEnv("f", []byte(head+line), "X")
		if err == nil || !strings.HasPrefix(err.Error(), "f line 5: ") || strings.Contains(err.Error(), "HUSH") {
			t.Errorf("%s: %v", line, err)
		}
	}
	if _, err := ParseEnv("f", []byte("X=a\n"+strings.Repeat("X=$X$X\n", 24)), ""); err == nil {
		t.Error("expansion is unbounded")
	}
}

// No input may cause a panic, and valid input means the same however it is cut.
func FuzzReaders(f *testing.F) {
	for _, c := range streams {
		f.Add(c.text)
	}
	f.Add("A=\"b\\n\" # c\nD=${A}\n")
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = ParseEnv("f", []byte(text), "")
		_ = Unmarshal("f", []byte(text), new(job))
		d := NewDecoder("f", iotest.OneByteReader(strings.NewReader(text)))
		d.chunkSize = 1
		whole, cut := transcript(NewDecoder("f", strings.NewReader(text))), transcript(d)
		if whole != cut && !strings.Contains(whole+cut, "stop@") {
			t.Errorf("whole: %q, in chunks: %q", whole, cut)
		}
	})
}
