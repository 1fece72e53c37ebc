package seal

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/internal/sealed"
)

var testKeys = Keys{Node: []byte("the node's key"), Store: []byte("the store's key")}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(path string, data []byte) error { return os.WriteFile(path, data, 0o600) }

func discard(string) error { return nil }

func plainDirectory(t *testing.T) Directory {
	d := Directory{Path: t.TempDir(), Write: write, Check: func(Keys) error { return nil }}
	must(t, os.Chmod(d.Path, 0o700))
	must(t, write(filepath.Join(d.Path, nodeKeyFile), testKeys.Node))
	must(t, write(filepath.Join(d.Path, storeKeyFile), testKeys.Store))
	return d
}

func secretFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), credentialName)
	must(t, write(path, []byte(text)))
	return path
}

// expect checks the directory's state, and that a starting node would find its keys.
func expect(t *testing.T, d Directory, want string) {
	t.Helper()
	keys, err := Open(t.Context(), d.Path, d.Unlock)
	if errors.Is(err, ErrNotSealed) {
		keys.Node, _ = os.ReadFile(filepath.Join(d.Path, nodeKeyFile))
		keys.Store, err = os.ReadFile(filepath.Join(d.Path, storeKeyFile))
	}
	if state, _, _ := Status(d.Path); state != want || !reflect.DeepEqual(keys, testKeys) {
		t.Fatalf("state %s, want %s; keys %q, %v", state, want, keys, err)
	}
}

func TestEveryMethodAndItsRecoveryKey(t *testing.T) {
	key := sealed.NewKey()
	file := secretFile(t, "\ufeff"+key+"\r\n")
	for _, source := range []Source{{}, {KeyFile: file}, {Command: "cat " + file}} {
		t.Run(source.Method(), func(t *testing.T) {
			d, recovery := plainDirectory(t), ""
			d.Unlock.Passphrase = func() (string, error) { return "correct horse battery", nil }
			must(t, d.Enable(t.Context(), source, d.Unlock.Passphrase, func(k string) error { recovery = k; return nil }))
			expect(t, d, client.SealSealed)
			text, err := os.ReadFile(filepath.Join(d.Path, sealedFile))
			must(t, err)
			e, err := readEnvelope(d.Path)
			must(t, err)
			for _, secret := range []string{key, recovery, "horse", base64.StdEncoding.EncodeToString(testKeys.Store)} {
				if bytes.Contains(bytes.Join([][]byte{text, e.Keys, e.Recovery}, nil), []byte(secret)) {
					t.Errorf("%s holds %q", sealedFile, secret)
				}
			}
			d.Unlock = Unlock{File: secretFile(t, "not the right secret")}
			if err := d.Disable(t.Context()); !errors.Is(err, ErrWrongSecret) {
				t.Fatalf("wrong secret: %v", err)
			}
			d.Unlock.File = secretFile(t, recovery)
			expect(t, d, client.SealSealed)
			must(t, d.Disable(t.Context()))
			expect(t, d, client.SealUnsealed)
		})
	}
}

// guards P11
func TestGoldenSealFile(t *testing.T) {
	text, err := os.ReadFile("testdata/v1.golden")
	must(t, err)
	dir := t.TempDir()
	must(t, write(filepath.Join(dir, sealedFile), text))
	keys, err := Open(t.Context(), dir, Unlock{File: secretFile(t, "golden passphrase\n")})
	if err != nil || !bytes.Contains(keys.Node, []byte("PRIVATE KEY")) || !bytes.HasPrefix(keys.Store, []byte("holdfast-key 1 plain")) {
		t.Errorf("got %q, %v", keys, err)
	}
}

func TestSystemdCredential(t *testing.T) {
	d, key := plainDirectory(t), sealed.NewKey()
	source := Source{KeyFile: secretFile(t, key)}
	must(t, d.Enable(t.Context(), source, nil, discard))
	must(t, os.Remove(source.KeyFile))
	t.Setenv("CREDENTIALS_DIRECTORY", filepath.Dir(secretFile(t, key)))
	expect(t, d, client.SealSealed)
}

func TestBadInputChangesNothing(t *testing.T) {
	d, public := plainDirectory(t), secretFile(t, sealed.NewKey())
	must(t, os.Chmod(public, 0o644))
	once := secretFile(t, sealed.NewKey())
	for want, source := range map[string]Source{
		"too short":       {KeyFile: secretFile(t, "\n")},
		"more than":       {KeyFile: secretFile(t, strings.Repeat("x", maxSecretBytes+1))},
		"no such file":    {KeyFile: public + ".missing"},
		"chmod 600":       {KeyFile: public},
		"KMS is down":     {Command: "echo KMS is down >&2; exit 1"},
		"every time":      {Command: "cat " + once + "; : > " + once},
		"cannot save key": {KeyFile: secretFile(t, sealed.NewKey())},
	} {
		err := d.Enable(t.Context(), source, nil, func(string) error { return errors.New("cannot save key") })
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		expect(t, d, client.SealUnsealed)
	}
}

func TestDamagedSealFile(t *testing.T) {
	d, recovery := plainDirectory(t), ""
	must(t, d.Enable(t.Context(), Source{KeyFile: secretFile(t, sealed.NewKey())}, nil, func(k string) error { recovery = k; return nil }))
	e, err := readEnvelope(d.Path)
	must(t, err)
	e.Keys[len(e.Keys)-1] ^= 1
	flipped, err := json.Marshal(e)
	must(t, err)
	for _, c := range [][2]string{{"", "damaged"}, {`{"version":2}`, "version 2"}, {string(flipped), "damaged"}} {
		must(t, write(filepath.Join(d.Path, sealedFile), []byte(c[0])))
		if err := d.Disable(t.Context()); err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("got %v, want %q", err, c[1])
		}
	}
	// The recovery key still opens it, even when saved as UTF-16, with or without a byte order mark.
	for _, mark := range []string{"\xff\xfe", ""} {
		d.Unlock.File = secretFile(t, mark+strings.Join(strings.Split(recovery+"\r\n", ""), "\x00")+"\x00")
		expect(t, d, client.SealSealed)
	}
}

// Enabling and then disabling makes three writes. Each is cut off before and after its rename.
func TestInterruptedChangeLosesNothing(t *testing.T) {
	source, crash := Source{KeyFile: secretFile(t, sealed.NewKey())}, errors.New("crash")
	for point := range 6 {
		d, writes := plainDirectory(t), 0
		d.Write = func(path string, data []byte) error {
			if writes++; writes != point/2+1 {
				return write(path, data)
			}
			if point%2 == 0 {
				path = filepath.Join(d.Path, "."+filepath.Base(path)+"-123")
			}
			return errors.Join(write(path, data), crash)
		}
		err := d.Enable(t.Context(), source, nil, discard)
		if err == nil {
			err = d.Disable(t.Context())
		}
		if !errors.Is(err, crash) {
			t.Fatalf("point %d: %v", point, err)
		}
		if point == 0 {
			expect(t, d, client.SealUnsealed)
		} else {
			expect(t, d, client.SealIncomplete)
		}
		must(t, d.Enable(t.Context(), source, nil, discard))
		expect(t, d, client.SealSealed)
		if files, _ := os.ReadDir(d.Path); len(files) != 1 {
			t.Errorf("point %d left %v", point, files)
		}
	}
}
