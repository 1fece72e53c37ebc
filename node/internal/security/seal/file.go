package seal

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"holdfast/internal/sealed"
	"holdfast/internal/textfile"
)

const (
	sealedFile   = "keys.sealed"
	nodeKeyFile  = "node.key"
	storeKeyFile = "store.key"
	version      = 1
)

// Errors of Open.
var (
	ErrNotSealed   = errors.New("the data directory is not sealed")
	ErrWrongSecret = errors.New("wrong passphrase or key")
)

// Keys are the contents of node.key and store.key.
type Keys struct {
	Node  []byte `json:"node"`
	Store []byte `json:"store"`
}

// envelope is the content of keys.sealed.
type envelope struct {
	Version int `json:"version"`
	Source
	Keys     []byte `json:"keys"`
	Recovery []byte `json:"recovery"`
}

func readEnvelope(dir string) (*envelope, error) {
	path := filepath.Join(dir, sealedFile)
	text, err := readSecret(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%s: %w", dir, ErrNotSealed)
	}
	if err != nil {
		return nil, err
	}
	var e envelope
	if err := json.Unmarshal([]byte(text), &e); err != nil {
		return nil, fmt.Errorf("%s is damaged (%w): restore it from a copy, or remove this node and join again", path, err)
	}
	if e.Version != version {
		return nil, fmt.Errorf("%s has version %d, and this release reads only version %d", path, e.Version, version)
	}
	return &e, nil
}

// Open decrypts the keys of a sealed directory. It changes nothing.
func Open(ctx context.Context, dir string, u Unlock) (Keys, error) {
	e, err := readEnvelope(dir)
	if err != nil {
		return Keys{}, err
	}
	failed := func(err error) (Keys, error) {
		return Keys{}, fmt.Errorf("unseal %s (sealed by %s): %w\nTo supply the secret or the recovery key, name a file that holds it in HOLDFAST_UNSEAL_FILE", dir, e.Method(), err)
	}
	if e.Command != "" && u.File == "" && !onlyWeWrite(filepath.Join(dir, sealedFile)) {
		return failed(fmt.Errorf("another user can write %s, so its command was not run", sealedFile))
	}
	secret, err := u.read(ctx, e.Source)
	if err != nil {
		return failed(err)
	}
	keys, err := e.open(secret)
	if errors.Is(err, ErrWrongSecret) {
		// A secret may be binary, so it is tried as UTF-16 text only second.
		if text, bad := textfile.DecodeStored("secret", []byte(secret), maxSecretBytes); bad == nil && string(text) != secret {
			keys, err = e.open(string(text))
		}
	}
	if err != nil {
		return failed(err)
	}
	return keys, nil
}

func onlyWeWrite(path string) bool {
	var st syscall.Stat_t
	return syscall.Stat(path, &st) == nil && int(st.Uid) == os.Geteuid() && st.Mode&0o022 == 0
}

// open accepts either the operator's secret or the recovery key.
func (e *envelope) open(text string) (Keys, error) {
	secret, err := parseSecret(text)
	if err != nil {
		return Keys{}, ErrWrongSecret
	}
	failure := ErrWrongSecret
	for _, ciphertext := range [][]byte{e.Keys, e.Recovery} {
		keys, err := decrypt(ciphertext, secret)
		if err == nil {
			return keys, nil
		}
		if !errors.Is(err, sealed.ErrSecret) && !errors.Is(err, sealed.ErrKind) {
			failure = fmt.Errorf("%s is damaged: %w", sealedFile, err)
		}
	}
	return Keys{}, failure
}

func decrypt(ciphertext []byte, secret sealed.Secret) (keys Keys, err error) {
	r, err := sealed.NewReader(bytes.NewReader(ciphertext), secret)
	if err != nil {
		return keys, err
	}
	plain, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(plain, &keys)
	}
	return keys, err
}

func encrypt(keys Keys, text string) ([]byte, error) {
	secret, err := parseSecret(text)
	if err != nil {
		return nil, fmt.Errorf("the secret is too short: it needs at least %d bytes", sealed.MinPassphrase)
	}
	var out bytes.Buffer
	w, err := sealed.NewWriter(&out, secret)
	if err != nil {
		return nil, err
	}
	err = errors.Join(json.NewEncoder(w).Encode(keys), w.Close())
	return out.Bytes(), err
}
