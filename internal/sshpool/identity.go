package sshpool

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

const passwordTries = 3

// identities are the keys for one login. Encrypted files are unlocked only after the rest fail.
type identities struct {
	pool     *Pool
	signers  []ssh.Signer
	locked   []string
	problems error // reported if the login fails
	close    func()
}

func (h *Host) openIdentities(ctx context.Context) *identities {
	ids := &identities{pool: h.pool, close: func() {}}
	inAgent := ids.openAgent(ctx, h.agentSocket)
	for _, path := range h.identities {
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		var signer ssh.Signer
		if err == nil {
			signer, err = ssh.ParsePrivateKey(text)
		}
		public := readPublicKey(strings.TrimSuffix(path, ".pub") + ".pub")
		encrypted, _ := errors.AsType[*ssh.PassphraseMissingError](err)
		if encrypted != nil && encrypted.PublicKey != nil {
			public = encrypted.PublicKey
		}
		i := slices.IndexFunc(inAgent, func(s ssh.Signer) bool { return public != nil && sameKey(s.PublicKey(), public) })
		unlocked, _ := h.pool.unlocked.Load(path)
		switch {
		case i >= 0:
			ids.add(path, inAgent[i])
			inAgent = slices.Delete(inAgent, i, i+1)
		case err == nil:
			ids.add(path, signer)
		case unlocked != nil:
			ids.add(path, unlocked.(ssh.Signer))
		case encrypted != nil:
			ids.locked = append(ids.locked, path)
		default:
			ids.note(path, err)
		}
	}
	if !h.identitiesOnly {
		ids.signers = append(ids.signers, inAgent...)
	}
	return ids
}

func (ids *identities) note(source string, err error) {
	ids.problems = errors.Join(ids.problems, fmt.Errorf("%s: %w", source, err))
}

func (ids *identities) openAgent(ctx context.Context, socket string) []ssh.Signer {
	if socket == "" {
		return nil
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		ids.note("SSH agent", err)
		return nil
	}
	ctx, ids.close = context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	signers, err := agent.NewClient(conn).Signers()
	if err != nil {
		ids.note("SSH agent", err)
	}
	return signers
}

// add offers a key, preceded by its certificate if it has one.
func (ids *identities) add(path string, signer ssh.Signer) {
	if cert, ok := readPublicKey(path + "-cert.pub").(*ssh.Certificate); ok {
		if certified, err := ssh.NewCertSigner(cert, signer); err == nil {
			ids.signers = append(ids.signers, certified)
		}
	}
	ids.signers = append(ids.signers, signer)
}

// readPublicKey returns nil unless the file has a public key.
func readPublicKey(path string) ssh.PublicKey {
	text, _ := os.ReadFile(path)
	key, _, _, _, _ := ssh.ParseAuthorizedKey(text)
	return key
}

// unlockNext replaces the signers with the next encrypted key, if there is one.
func (ids *identities) unlockNext() bool {
	for len(ids.locked) > 0 {
		path := ids.locked[0]
		ids.locked, ids.signers = ids.locked[1:], nil
		signer, err := ids.pool.unlock(path)
		if err == nil {
			ids.add(path, signer)
			return true
		}
		ids.note(path, err)
	}
	return false
}

func (p *Pool) unlock(path string) (ssh.Signer, error) {
	p.promptMu.Lock()
	defer p.promptMu.Unlock()
	if signer, ok := p.unlocked.Load(path); ok {
		return signer.(ssh.Signer), nil
	}
	if p.opt.Password == nil {
		return nil, errors.New("the key is encrypted, and there is no terminal to ask for its passphrase")
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for try := 1; ; try++ {
		passphrase, err := p.opt.Password("Passphrase for " + path)
		if err != nil {
			return nil, err
		}
		signer, err := ssh.ParsePrivateKeyWithPassphrase(text, []byte(passphrase))
		if err == nil {
			p.unlocked.Store(path, signer)
		}
		if err == nil || try == passwordTries {
			return signer, err
		}
	}
}
