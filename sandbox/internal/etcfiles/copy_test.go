package etcfiles

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCopySmall(t *testing.T) {
	from := t.TempDir()
	for name, size := range map[string]int{"a": 10, "sub/b": 1000} {
		file := filepath.Join(from, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(strings.Repeat("x", size)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("/etc/shadow", filepath.Join(from, "link")); err != nil {
		t.Fatal(err)
	}
	to := filepath.Join(t.TempDir(), "to")
	if err := copySmall(from, to); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(filepath.Join(to, "sub/b"))
	if err != nil || len(b) != 1000 {
		t.Errorf("%d bytes, %v", len(b), err)
	}
	if link, err := os.Readlink(filepath.Join(to, "link")); link != "/etc/shadow" {
		t.Errorf("the link became %q, %v", link, err)
	}
	if st, err := os.Stat(filepath.Join(to, "a")); err != nil || st.Mode().Perm() != 0o444 {
		t.Errorf("%v, %v", st, err)
	}
	// What is large is left out whole.
	if err := os.WriteFile(filepath.Join(from, "z"), make([]byte, MaxCopiedBytes), 0o644); err != nil {
		t.Fatal(err)
	}
	to += "2"
	if err := copySmall(from, to); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Lstat(to); err == nil {
		t.Error("part of a large folder was copied")
	}
}

func TestCopyEtc(t *testing.T) {
	from, to := t.TempDir(), t.TempDir()
	copied := map[string]bool{
		"services": true, "java/java-17/conf/security/java.security": true, "pki/ca-trust/extracted/pem/tls-ca-bundle.pem": true,
		"ssl/certs/server.pem": false, "ssl/private/server.key": false, "pki/tls/certs/localhost.crt": false, "shadow": false,
	}
	for name := range copied {
		file := filepath.Join(from, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, nil, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"ssl/certs/ca-certificates.crt", "ssl/certs/1234abcd.0"} {
		copied[name] = true
		if err := os.Symlink("../../pki/ca-trust/extracted/pem/tls-ca-bundle.pem", filepath.Join(from, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := copyEtc(from, to); err != nil {
		t.Fatal(err)
	}
	for name, want := range copied {
		if _, err := os.Stat(filepath.Join(to, name)); (err == nil) != want {
			t.Errorf("%s: want copied = %t, stat says %v", name, want, err)
		}
	}
}
