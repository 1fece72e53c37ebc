package protocol

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestCandidates(t *testing.T) {
	for _, c := range []struct {
		program string
		env     []string
		want    string
	}{
		{"/bin/sh", nil, "/bin/sh"},
		{"./x", []string{"PATH=/a"}, "./x"},
		{"sh", nil, "/usr/local/bin/sh /usr/bin/sh /bin/sh"},
		{"sh", []string{"PATH=/a::rel:/b"}, "/a/sh /b/sh"},
		{"sh", []string{"PATH="}, "/nonexistent/sh"},
	} {
		if got := strings.Join(Candidates(c.program, c.env), " "); got != c.want {
			t.Errorf("%s with %v: %s, want %s", c.program, c.env, got, c.want)
		}
	}
}

// Whatever spec is valid fits into a message, and its strings come out whole.
func TestEncodeTask(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringMatching(`[a-z/= ]{0,40}`)
		s := Task{Command: append([]string{"p"}, rapid.SliceOfN(text, 0, 50).Draw(t, "args")...), WorkDir: "/w"}
		for i, v := range rapid.SliceOfN(text, 0, 50).Draw(t, "env") {
			s.Env = append(s.Env, fmt.Sprintf("K%d=%s", i, v))
		}
		b := s.Encode()
		want := slices.Concat([]string{"/w"}, Candidates("p", s.Env), s.Command, s.Env)
		if got := strings.Split(string(b[TaskHead:len(b)-1]), "\x00"); !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}
