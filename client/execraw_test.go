package client

import (
	"bufio"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestExecReader(t *testing.T) {
	for name, c := range map[string]struct{ body, stdout, stderr, failure string }{
		"base64":    {`{"stdout":"YQ=="}` + "\n" + `{"result":{}}`, "a", "", ""},
		"raw":       {`{"raw_stdout":2}` + "\n{\n" + `{"raw_stderr":1}` + "\nb" + `{"result":{}}` + "\n", "{\n", "b", ""},
		"cut short": {`{"raw_stdout":2}` + "\na", "", "", "EOF"},
		"no bytes":  {`{"raw_stdout":2}`, "", "", "EOF"},
		"too large": {`{"raw_stdout":1048577}` + "\n", "", "", "the most at a time"},
		"negative":  {`{"raw_stderr":-1}` + "\n", "", "", "the most at a time"},
	} {
		r := execReader{in: bufio.NewReader(strings.NewReader(c.body))}
		var stdout, stderr string
		line, err := r.next()
		for ; err == nil && line.Result == nil; line, err = r.next() {
			stdout += string(line.Stdout)
			stderr += string(line.Stderr)
		}
		if stdout != c.stdout || stderr != c.stderr || (err == nil) != (c.failure == "") || err != nil && !strings.Contains(err.Error(), c.failure) {
			t.Errorf("%s: read %q and %q, and then %v", name, stdout, stderr, err)
		}
	}
}

func TestRawStdinEndsOnlyWithItsSource(t *testing.T) {
	broken := errors.New("broken")
	for end, want := range map[error]string{io.EOF: `{"eof":true}` + "\n", broken: ""} {
		r, w := io.Pipe()
		go func() {
			defer w.Close()
			sendRawStdin(w, io.MultiReader(strings.NewReader("abc"), iotest.ErrReader(end)))
		}()
		sent, err := io.ReadAll(r)
		if string(sent) != `{"raw_stdin":3}`+"\nabc"+want || errors.Is(err, broken) != (end == broken) {
			t.Errorf("%v: sent %q, %v", end, sent, err)
		}
	}
}
