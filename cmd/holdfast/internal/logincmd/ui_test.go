package logincmd

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/poll"
)

func TestSignInLinkStaysOffTheCommandLine(t *testing.T) {
	browser := filepath.Join(t.TempDir(), "browser")
	if err := os.WriteFile(browser, []byte(`printf %s "$*" >"$0.tmp" && mv "$0.tmp" "$0.args"`), 0o600); err != nil {
		t.Fatal(err)
	}
	var printed strings.Builder
	a := &cli.App{Out: &printed, Err: io.Discard, JSON: true, Env: func(key string) (string, bool) { return "sh " + browser, key == "BROWSER" }}
	a.Dotenv = func() (map[string]string, error) { return map[string]string{}, nil }
	cl := serveDeviceFlow(t, 0, client.Problem{})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- serveUI(ctx, a, cl, 0, true) }()

	var args []byte
	poll.True(t, "the browser has started", func() bool {
		args, _ = os.ReadFile(browser + ".args")
		return args != nil
	})
	file := string(args)
	page, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf("the browser's argument is no file: %v", err)
	}
	for _, name := range []string{file, filepath.Dir(file)} {
		if info, err := os.Stat(name); err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s is open to others: %v, %v", name, info, err)
		}
	}
	stop()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	_, link, _ := strings.Cut(string(page), `content="0;url=`)
	link, _, _ = strings.Cut(link, `"`)
	if !strings.Contains(link, "#link=") || !strings.Contains(printed.String(), link) {
		t.Errorf("the file leads to %q, and the command printed %q", link, &printed)
	}
	if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file outlasts the command: %v", err)
	}
}
