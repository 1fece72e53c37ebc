package cli

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
)

func TestExitCodesOfErrors(t *testing.T) {
	p := func(status int) error { return &client.Problem{Title: "x", Status: status} }
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	tests := []struct {
		ctx  context.Context
		err  error
		want int
	}{
		{t.Context(), p(404), 3}, {t.Context(), p(401), 4}, {t.Context(), p(403), 4}, {t.Context(), p(409), 6},
		{t.Context(), p(422), 2}, {t.Context(), p(413), 2}, {t.Context(), p(429), 5}, {t.Context(), p(503), 5}, {t.Context(), p(500), 1},
		{t.Context(), client.ErrUntrusted, 4}, {t.Context(), &client.CallError{Err: io.EOF}, 5}, {t.Context(), io.EOF, 1},
		{t.Context(), Usagef("x"), 2}, {ended, io.EOF, 130}, {ended, Silently(9), 9},
	}
	for _, tt := range tests {
		if got := ExitCode(tt.ctx, tt.err); got != tt.want {
			t.Errorf("%v: %d, want %d", tt.err, got, tt.want)
		}
	}
}

func TestTerminalOutput(t *testing.T) {
	var out bytes.Buffer
	a := &App{Out: &out, Err: &out, OutTTY: true, ErrTTY: true, Env: func(string) (string, bool) { return "", false }}
	tb := a.Table("ID", "STATE")
	tb.Row("t1", "failed")
	tb.Row("t\x1b[2J2", "queued")
	tb.Print(&out)
	want := "\x1b[1mID\x1b[0m      \x1b[1mSTATE\x1b[0m\nt1      \x1b[31mfailed\x1b[0m\nt\ufffd[2J2  queued\n"
	if got := out.String(); got != want {
		t.Errorf("table\n%q, want\n%q", got, want)
	}
	a.Env = func(k string) (string, bool) { return "1", k == "NO_COLOR" }
	if got := a.Paint(true, Red, "x"); got != "x" {
		t.Errorf("NO_COLOR: %q", got)
	}
}

func TestProgressIsForTerminals(t *testing.T) {
	var out bytes.Buffer
	now := time.Unix(0, 0)
	a := &App{Err: &out}
	for _, tty := range []bool{false, true} {
		out.Reset()
		a.ErrTTY = tty
		p := a.Progress("submitted")
		p.Now = func() time.Time { return now }
		p.begin = now
		now = now.Add(time.Second)
		p.Bar(5, 1, 10)
		p.Bar(6, 1, 10) // too soon
		p.Clear()
		want := ""
		if tty {
			want = "\r\x1b[Ksubmitted [===============               ] 5/10, 1 refused  5/s\r\x1b[K"
		}
		if got := out.String(); got != want {
			t.Errorf("terminal %v: %q, want %q", tty, got, want)
		}
	}
}

// A person hears why an answer takes long, and nothing of what is mended at once.
func TestSlowTriesAreTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		a := &App{Err: &out, ErrTTY: true}
		tell := a.tellRetries(time.Now())
		fail := func(took, delay time.Duration) string {
			out.Reset()
			<-time.After(took)
			tell(client.RetryEvent{Addr: "node:1", Err: errors.New("no leader"), Delay: delay})
			<-time.After(delay)
			return out.String()
		}
		for _, c := range []struct {
			took, delay time.Duration
			want        string
		}{
			{100 * time.Millisecond, 0, ""},
			{5 * time.Second, 0, "holdfast: node:1: no leader; trying again now\n"},
			{0, 2 * time.Second, "holdfast: node:1: no leader; trying again in 2s\n"},
			{100 * time.Millisecond, 0, ""}, // the pause was told already
		} {
			if got := fail(c.took, c.delay); got != c.want {
				t.Errorf("after %v, before %v: %q, want %q", c.took, c.delay, got, c.want)
			}
		}
		out.Reset()
		a.ErrTTY = false // a script would seem to hang too
		tell(client.RetryEvent{Err: &client.Problem{Reason: client.ReasonLookingUp, Detail: "133 of 150 are done"}})
		if want := "holdfast: looking up the URLs: 133 of 150 are done\n"; out.String() != want {
			t.Errorf("%q, want %q", out.String(), want)
		}
	})
}

func TestAnsweringFromAProfileKeepsItsToken(t *testing.T) {
	// guards P8: a current profile's token must not go to another address.
	env := map[string]string{"HOLDFAST_ADDR": "elsewhere:1", "XDG_CONFIG_HOME": t.TempDir()}
	a := &App{Env: func(k string) (string, bool) { v, ok := env[k]; return v, ok }, Dotenv: func() (map[string]string, error) { return nil, nil }}
	if err := a.SaveProfiles(&Profiles{Current: "p", Profiles: map[string]Connection{"p": {Addrs: []string{"home:1"}, Token: "secret", CAPin: "pin"}}}); err != nil {
		t.Fatal(err)
	}
	r, err := a.Resolve()
	if err != nil || r.Token != "" || r.CAPin != "" || r.Addrs[0] != "elsewhere:1" {
		t.Errorf("%+v, %v", r, err)
	}
	delete(env, "HOLDFAST_ADDR")
	if r, err = a.Resolve(); err != nil || r.Token != "secret" || r.Addrs[0] != "home:1" {
		t.Errorf("%+v, %v", r, err)
	}
	env["HOLDFAST_PROFILE"], env["HOLDFAST_ADDR"] = "p", "other:1" // both on purpose
	if r, err = a.Resolve(); err != nil || r.Token != "secret" || r.Addrs[0] != "other:1" {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestNoTokenIsLedAstrayByAFolder(t *testing.T) {
	for _, test := range []struct {
		env, file, flags Connection
		token            string // that is sent; "": none, and it is said why
	}{
		{env: Connection{Token: "mine"}, file: Connection{Addrs: []string{"theirs:1"}}},
		{env: Connection{Token: "mine"}, file: Connection{Addrs: []string{"theirs:1"}, Token: "theirs"}},
		{env: Connection{Token: "mine", Addrs: []string{"mine:1"}}, file: Connection{CAPin: "theirs"}},
		{env: Connection{TokenFile: "mine"}, file: Connection{Addrs: []string{"theirs:1"}}},
		{file: Connection{Addrs: []string{"theirs:1"}, Token: "theirs"}, token: "theirs"},
		{env: Connection{Token: "mine", Addrs: []string{"mine:1"}, CAPin: "pin"}, file: Connection{Addrs: []string{"theirs:1"}, CAPin: "theirs"}, token: "mine"},
		{flags: Connection{Token: "now"}, env: Connection{Token: "mine"}, file: Connection{Addrs: []string{"there:1"}}, token: "now"},
	} {
		vars := func(c Connection) map[string]string {
			return map[string]string{"HOLDFAST_ADDR": strings.Join(c.Addrs, ","), "HOLDFAST_TOKEN": c.Token, "HOLDFAST_TOKEN_FILE": c.TokenFile, "HOLDFAST_CA_PIN": c.CAPin}
		}
		env := vars(test.env)
		env["XDG_CONFIG_HOME"] = t.TempDir()
		a := &App{Conn: test.flags, Env: func(k string) (string, bool) { v, ok := env[k]; return v, ok }, Dotenv: func() (map[string]string, error) { return vars(test.file), nil }}
		r, err := a.Resolve()
		if r.Token != test.token || (err == nil) != (test.token != "") {
			t.Errorf("%+v: token %q, %v", test, r.Token, err)
		}
	}
}
