package formation

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"os"

	"holdfast/internal/textfile"
	"holdfast/node/internal/lib/readonly"
)

const (
	// minSecretBytes is 128 bits in hex. Whoever responds at a peer's address gets a
	// proof, and can test guesses against it.
	minSecretBytes = 32
	maxSecretBytes = 64 << 10
)

// Secret is shared by the nodes of one role and the servers that admit them. It is never sent.
type Secret []byte

// ReadSecret reads a secret from a private text file.
func ReadSecret(path string) (Secret, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 && !readonly.Mounted(path) {
		return nil, fmt.Errorf("%s is open to other users (mode %04o): chmod 600 it", path, mode)
	}
	text, err := textfile.ReadFile(path, maxSecretBytes)
	if err != nil {
		return nil, err
	}
	text = bytes.TrimSpace(text)
	if len(text) < minSecretBytes {
		return nil, fmt.Errorf("%s: want at least %d random characters, as from 'openssl rand -hex 32'", path, minSecretBytes)
	}
	return text, nil
}

// Side keeps a proof from being sent back to the node that made it.
type Side string

// The two ends of a connection.
const (
	Dialler  Side = "holdfast/join/dialler/v1"
	Listener Side = "holdfast/join/listener/v1"
)

// Prove shows that one end of a TLS connection has the secret. The connection's channel
// binding makes the proof useless on any other.
func (s Secret) Prove(side Side, binding []byte) []byte {
	mac := hmac.New(sha256.New, s)
	mac.Write([]byte(side))
	mac.Write(binding)
	return mac.Sum(nil)
}

// Verify checks a result of Prove. An empty secret accepts none.
func (s Secret) Verify(side Side, binding, proof []byte) bool {
	return len(s) > 0 && hmac.Equal(proof, s.Prove(side, binding))
}
