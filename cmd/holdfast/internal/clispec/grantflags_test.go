package clispec

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"holdfast/client"
	"holdfast/internal/units"
)

func TestParseScratch(t *testing.T) {
	for in, want := range map[string]*client.Scratch{
		"": nil, "64MiB": {Bytes: 64 << 20}, "/w:1KiB": {Target: "/w", Bytes: 1 << 10}, "/w:1KiB:70": {Target: "/w", Bytes: 1 << 10, Inodes: 70},
	} {
		got, err := parseScratch(in)
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Errorf("%q: %v %s", in, err, diff)
		}
	}
	for _, in := range []string{"/w", "/w:", "x", "1MiB:x", "/w:1MiB:0", "/w:1MiB:1:1", ":"} {
		if got, err := parseScratch(in); err == nil {
			t.Errorf("%q is %+v", in, got)
		}
	}
}

func TestGrantsOf(t *testing.T) {
	got := GrantsOf(&client.TaskSpec{
		Mounts:  []client.Mount{{Source: "/a", Target: "/b", Writable: true}, {Source: "/c", Target: "/c"}},
		Scratch: &client.Scratch{Target: "/s", Bytes: 1 << 20, Inodes: 64}, Secrets: []client.Secret{{Name: "key"}},
		Env: map[string]string{"B": "hidden", "A": "hidden"}, Network: "none",
	})
	want := "mount /a:/b:rw; mount /c:/c:ro; scratch /s of " + units.FormatSize(1<<20) + ", 64 files; secret key; env A; env B; network none"
	if got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
}

func TestReadSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "k")
	if err := os.WriteFile(file, []byte{0, 1}, 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := readSecrets([]string{"a=" + file})
	if diff := cmp.Diff([]client.Secret{{Name: "a", ValueBase64: []byte{0, 1}}}, got); diff != "" || err != nil {
		t.Error(err, diff)
	}
	large := filepath.Join(t.TempDir(), "l")
	if err := os.WriteFile(large, make([]byte, MaxSecretFile+1), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, w := range []string{"hush", "a=", "=" + file, "a=/no/such", "a=" + large, "a=/dev/null"} {
		_, err := readSecrets([]string{w})
		if err == nil || w == "hush" && (strings.Contains(err.Error(), w) || !strings.Contains(err.Error(), "--use-secret")) {
			t.Errorf("%q: %v", w, err)
		}
	}
}
