package cli

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"holdfast/internal/textfile"
)

// maxSecret bounds a file that holds one secret.
const maxSecret = 64 << 10

// ReadPrivate returns the bytes of a small file that other users cannot read, or that is on a read-only mount.
func ReadPrivate(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("read a secret: %w", err)
	}
	if perm := info.Mode().Perm(); info.Mode().IsRegular() && openToOthers(perm) && !onReadOnlyMount(path) {
		return nil, Exit(ExitRefused, fmt.Errorf("%s: others may read it (mode %04o); run: chmod 600 %s", path, perm, path))
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read a secret: %w", err)
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, maxSecret+1))
	if len(raw) > maxSecret {
		return nil, fmt.Errorf("%s: more than %d bytes, too long for a secret", path, maxSecret)
	}
	return raw, err
}

// ReadSecret reads a token or key from a private text file.
func ReadSecret(path string) (string, error) {
	raw, err := ReadPrivate(path)
	if err != nil {
		return "", err
	}
	text, err := textfile.DecodeStored(path, raw, maxSecret)
	if err != nil {
		return "", FileError(err)
	}
	return trimSecret(path, text)
}

// ReadPassphrase is like ReadSecret, but also accepts a file of arbitrary bytes.
func ReadPassphrase(path string) (string, error) {
	raw, err := ReadPrivate(path)
	if err != nil {
		return "", err
	}
	if text, err := textfile.DecodeStored(path, raw, maxSecret); err == nil {
		raw = text
	}
	return trimSecret(path, raw)
}

func trimSecret(path string, text []byte) (string, error) {
	if text = bytes.TrimSpace(text); len(text) == 0 {
		return "", fmt.Errorf("%s: it is empty", path)
	}
	return string(text), nil
}
