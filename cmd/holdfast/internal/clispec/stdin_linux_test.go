package clispec

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func openWith(t *testing.T, text string, flag int, offset int64) *os.File {
	name := filepath.Join(t.TempDir(), "input")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(name, flag, 0)
	if err == nil {
		_, err = f.Seek(offset, io.SeekStart)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func pipeWith(t *testing.T, text string, closed bool) *os.File {
	r, w, err := os.Pipe()
	if err == nil {
		_, err = w.WriteString(text)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close(); w.Close() })
	if closed {
		w.Close()
	}
	return r
}

func TestStdinWithoutAFlag(t *testing.T) {
	long := strings.Repeat("x", 2*maxStdin)
	for name, c := range map[string]struct {
		stdin    *os.File
		flags    []string
		sent     string
		withheld bool
	}{
		"a file":                  {stdin: openWith(t, "a\nb\n", os.O_RDONLY, 0), sent: "a\nb\n"},
		"a long file":             {stdin: openWith(t, long, os.O_RDONLY, 0), sent: long},
		"an empty file":           {stdin: openWith(t, "", os.O_RDONLY, 0)},
		"the rest of a file":      {stdin: openWith(t, "a\nb\n", os.O_RDONLY, 2), withheld: true},
		"the end of a file":       {stdin: openWith(t, "a\n", os.O_RDONLY, 2)},
		"a file to write to":      {stdin: openWith(t, "a\n", os.O_WRONLY, 0), withheld: true},
		"a declined file":         {stdin: openWith(t, "a\n", os.O_RDONLY, 0), flags: []string{"--stdin=false"}},
		"a secret's file":         {stdin: openWith(t, "a\n", os.O_RDONLY, 0), flags: []string{"--secret", "key=/dev/stdin"}},
		"a variable for the task": {stdin: openWith(t, "a\n", os.O_RDONLY, 0), flags: []string{"--env", "IN=/dev/stdin"}, sent: "a\n"},
		"a pipe with data":        {stdin: pipeWith(t, "a\n", true), withheld: true},
		"a pipe at its end":       {stdin: pipeWith(t, "", true)},
		"the idle pipe of sshd":   {stdin: pipeWith(t, "", false)},
	} {
		t.Run(name, func(t *testing.T) {
			var flags Flags
			set := pflag.NewFlagSet("run", pflag.ContinueOnError)
			flags.Add(set)
			spec, err := flags.Spec(set, []string{"cat"}, c.stdin)
			if err == nil {
				err = set.Parse(c.flags)
			}
			before, _ := c.stdin.Seek(0, io.SeekCurrent) // a pipe has no offset
			if err == nil {
				err = flags.AdoptStdin(set, &spec, c.stdin)
			}
			sent := []byte(spec.Stdin)
			if err == nil && flags.Input.large != nil {
				sent, err = io.ReadAll(flags.Input.large)
			}
			if err != nil || string(sent) != c.sent || flags.Input.withheld != c.withheld {
				t.Errorf("it sends %.20q (%d bytes), withholds %t: %v", sent, len(sent), flags.Input.withheld, err)
			}
			if after, _ := c.stdin.Seek(0, io.SeekCurrent); after != before {
				t.Errorf("the offset has moved from %d to %d", before, after)
			}
		})
	}
}

func TestSilentWriterOfAPipelineCountsAsInput(t *testing.T) {
	if os.Getenv("IN_PIPELINE") != "" {
		if !hasInput(os.Stdin) {
			t.Error("the writer was not found")
		}
		return
	}
	// The writer sends no data. It has its pipe before the test starts, and lives until the test has ended.
	const script = `mkfifo ready done
		{ : >ready; read -r _ <done || true; } | { : <ready; timeout 10m "$0" -test.run="^$1\$" 3>done; }`
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-ec", script, self, t.Name())
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "IN_PIPELINE=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
