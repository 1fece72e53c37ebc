package main

import (
	"bytes"
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"holdfast/cmd/holdfast/internal/cli"
)

// Ctrl-C ends a command whose input stays open, also in the middle of a spec or
// an answer.
func TestSignalsEndReads(t *testing.T) {
	env := map[string]string{"HOLDFAST_ADDR": "x:1", "HOLDFAST_TOKEN": "hf_x", "HOLDFAST_CA_PIN": "sha256:" + strings.Repeat("ab", 32)}
	for _, args := range [][]string{
		{"submit", "-"},
		{"run", "--stdin", "--", "cat"},
		{"policy", "set", "-"},
		{"join", "--data", t.TempDir(), "--join-token-file", "-"},
		{"config", "set", "x", "--addr", "x:1", "--token-stdin"},
		{"leave", "--data", t.TempDir()},
	} {
		synctest.Test(t, func(t *testing.T) {
			in, typed := io.Pipe()
			defer typed.Close() // ends the read that was left
			ctx, signal := context.WithCancel(t.Context())
			go func() {
				_, _ = io.WriteString(typed, `{"command":["true"]}`) // until the command has read it
				synctest.Wait()
				signal()
			}()
			var out bytes.Buffer
			a := &cli.App{In: in, Out: &out, Err: &out, InTTY: true, ErrTTY: true,
				Env: func(k string) (string, bool) { v, ok := env[k]; return v, ok }}
			if code := commands.Run(ctx, a, args); code != cli.ExitInterrupted {
				t.Errorf("%q: exit code %d, want %d\n%s", args, code, cli.ExitInterrupted, &out)
			}
		})
	}
}
