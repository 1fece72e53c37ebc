package seal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"holdfast/client"
	"holdfast/internal/sealed"
)

// Status returns a directory's state, one of the client.Seal constants, and its method.
func Status(dir string) (state, method string, err error) {
	e, err := readEnvelope(dir)
	if errors.Is(err, ErrNotSealed) {
		return client.SealUnsealed, "", nil
	}
	if err != nil {
		return client.SealDamaged, "", err
	}
	if left, err := strayKeys(dir); err != nil || len(left) > 0 {
		return client.SealIncomplete, e.Method(), err
	}
	return client.SealSealed, e.Method(), nil
}

// Directory is a data directory whose seal is to be changed.
type Directory struct {
	Path   string
	Unlock Unlock
	Check  func(Keys) error                     // whether the keys belong to the directory
	Write  func(path string, data []byte) error // atomic, durable and private
}

// Enable seals the directory, or replaces the secret and the recovery key of a
// sealed one. Nothing changes until deliver has accepted the recovery key.
func (d Directory) Enable(ctx context.Context, source Source, passphrase func() (string, error), deliver func(recoveryKey string) error) error {
	dir, err := d.lock()
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	keys, err := Open(ctx, d.Path, d.Unlock)
	if errors.Is(err, ErrNotSealed) {
		if keys.Node, err = os.ReadFile(filepath.Join(d.Path, nodeKeyFile)); err == nil {
			keys.Store, err = os.ReadFile(filepath.Join(d.Path, storeKeyFile))
		}
	}
	if err != nil {
		return err
	}
	if err := d.Check(keys); err != nil {
		return err
	}
	recoveryKey := sealed.NewKey()
	text, err := newEnvelope(ctx, keys, source, passphrase, recoveryKey)
	if err != nil {
		return err
	}
	if err := deliver(recoveryKey); err != nil {
		return err
	}
	if err := d.Write(filepath.Join(d.Path, sealedFile), text); err != nil {
		return err
	}
	left, err := strayKeys(d.Path)
	for _, path := range left {
		err = errors.Join(err, shred(path))
	}
	return errors.Join(err, dir.Sync())
}

// newEnvelope encrypts the keys and checks that both secrets open them again.
func newEnvelope(ctx context.Context, keys Keys, source Source, passphrase func() (string, error), recoveryKey string) ([]byte, error) {
	secret, err := source.read(ctx, passphrase)
	if err != nil {
		return nil, err
	}
	e := envelope{Version: version, Source: source}
	if e.Keys, err = encrypt(keys, secret); err != nil {
		return nil, err
	}
	if e.Recovery, err = encrypt(keys, recoveryKey); err != nil {
		return nil, err
	}
	if source != (Source{}) {
		if secret, err = source.read(ctx, nil); err != nil {
			return nil, err
		}
	}
	if _, err := e.open(secret); err != nil {
		return nil, fmt.Errorf("the %s must give the same secret every time: %w", source.Method(), err)
	}
	if _, err := e.open(recoveryKey); err != nil {
		return nil, fmt.Errorf("verify the recovery key: %w", err)
	}
	text, err := json.MarshalIndent(e, "", "  ")
	if len(text) > maxSecretBytes {
		return nil, errors.New("the command is too long: put it in a script")
	}
	return text, err
}

// Disable stores the keys in plaintext again.
func (d Directory) Disable(ctx context.Context) error {
	dir, err := d.lock()
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	keys, err := Open(ctx, d.Path, d.Unlock)
	if err != nil {
		return err
	}
	if err := d.Check(keys); err != nil {
		return err
	}
	if err := d.Write(filepath.Join(d.Path, nodeKeyFile), keys.Node); err != nil {
		return err
	}
	if err := d.Write(filepath.Join(d.Path, storeKeyFile), keys.Store); err != nil {
		return err
	}
	return errors.Join(os.Remove(filepath.Join(d.Path, sealedFile)), dir.Sync())
}

// lock excludes other changes but not a running node, which has its keys in memory.
func (d Directory) lock() (*os.File, error) {
	dir, err := os.Open(d.Path)
	if err != nil {
		return nil, err
	}
	if !onlyWeWrite(d.Path) {
		err = fmt.Errorf("another user owns or can write %s: run this as the node's user, on a directory of mode 0700", d.Path)
	} else if err = syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		err = fmt.Errorf("lock %s, which another seal command may be changing: %w", d.Path, err)
	}
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return dir, nil
}

// strayKeys lists the plaintext key files, and temporary key files left by a crash.
func strayKeys(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		name := e.Name()
		temporary := func(of string) bool {
			return strings.HasPrefix(name, "."+of+"-") || strings.HasPrefix(name, of+".") && strings.HasSuffix(name, ".tmp")
		}
		if name == nodeKeyFile || name == storeKeyFile || temporary(nodeKeyFile) || temporary(storeKeyFile) || temporary(sealedFile) {
			paths = append(paths, filepath.Join(dir, name))
		}
	}
	return paths, err
}

// shred removes a file. It first overwrites it, unless a link shares its content.
func shred(path string) error {
	var st syscall.Stat_t
	if f, err := os.OpenFile(path, os.O_WRONLY|os.O_SYNC|syscall.O_NOFOLLOW, 0); err == nil {
		if syscall.Fstat(int(f.Fd()), &st) == nil && st.Nlink == 1 {
			_, _ = f.Write(make([]byte, min(st.Size, maxSecretBytes))) // best effort: many disks keep old blocks anyway
		}
		_ = f.Close()
	}
	return os.Remove(path)
}
