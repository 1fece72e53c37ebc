package node

import (
	"crypto"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"holdfast/client/atomicfile"
	"holdfast/client/textfile"
	"holdfast/consensus/storage"
	"holdfast/node/internal/security/certs"
	"holdfast/transport/pki"
)

// folder is a node's data folder: where each file of the node itself lies.
// The log's files belong to consensus/storage.
type folder string

func (f folder) path(name string) string { return filepath.Join(string(f), name) }
func (f folder) nodeKey() string         { return f.path("node.key") }
func (f folder) nodeCert() string        { return f.path("node.crt") }
func (f folder) caCert() string          { return f.path("ca.crt") }
func (f folder) storeKey() string        { return f.path("store.key") }
func (f folder) config() string          { return f.path("config.yaml") }
func (f folder) peers() string           { return f.path("peers.json") }
func (f folder) outputs() string         { return f.path("outputs") }
func (f folder) audit() string           { return f.path("audit") }
func (f folder) socket() string          { return f.path("holdfast.sock") }

// ErrNotInitialised is a data folder that holds no node yet.
var ErrNotInitialised = errors.New("the data directory holds no node: run holdfast init for a new cluster, or holdfast join for an existing one")

// ErrAlreadyInitialised is a data folder that holds a node already.
var ErrAlreadyInitialised = errors.New("the data directory already holds a node; choose another, or delete this one if that node is no longer needed")

// notWhole is a data folder from which somebody took a file.
type notWhole struct{ folder, file string }

func (e *notWhole) Error() string {
	return fmt.Sprintf("%s is missing, but %s belongs to a node: restore the file from a copy, or use another directory if that node is no longer needed; holdfast init would create another cluster", e.file, e.folder)
}

// lacks says what it means that one of a node's files is not there: nothing was made
// here yet, or it got lost.
func (f folder) lacks(file string) error {
	if _, err := os.Stat(f.audit()); err != nil { // made when a node starts for the first time
		return fmt.Errorf("%s: %w", f, ErrNotInitialised)
	}
	return &notWhole{string(f), file}
}

// initialised reports whether a node was made here.
func (f folder) initialised() bool {
	_, err := os.Stat(f.nodeCert())
	return err == nil
}

func fileExists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// make creates the folder for a new node.
func (f folder) make() error {
	if f.initialised() {
		return fmt.Errorf("%s: %w", f, ErrAlreadyInitialised)
	}
	if lost := new(notWhole); errors.As(f.lacks(f.nodeCert()), &lost) {
		return lost
	}
	if err := os.MkdirAll(string(f), 0o700); err != nil {
		return fmt.Errorf("create the data directory: %w", err)
	}
	// A folder that was there may be open to others.
	if err := os.Chmod(string(f), 0o700); err != nil {
		return fmt.Errorf("restrict access to the data directory: %w", err)
	}
	return nil
}

// credentials are who this node is among the others.
type credentials struct {
	key       crypto.Signer
	nodeID    string
	clusterID string
	ca        *x509.Certificate
	set       *certs.Set
	storeKey  storage.Key // set by folder.unlock
}

// loadOrMakeKey gives this node's key. One may be there from a join that was
// cut short.
func (f folder) loadOrMakeKey() (crypto.Signer, error) {
	if text, err := os.ReadFile(f.nodeKey()); err == nil {
		if err := ownerOnly(f.nodeKey()); err != nil {
			return nil, err
		}
		return pki.DecodeKey(text)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the node's key: %w", err)
	}
	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	text, err := pki.EncodeKey(key)
	if err != nil {
		return nil, err
	}
	return key, writePrivate(f.nodeKey(), text)
}

// saveCertificates stores what the CA gave. The node's certificate comes last:
// it marks the folder as complete.
func (f folder) saveCertificates(ca *x509.Certificate, leafDER []byte) error {
	return f.saveBundle(certs.Initial(leafDER, ca.Raw))
}

// credentials reads who this node is, and checks that the parts fit together.
func (f folder) credentials() (*credentials, error) {
	keyText, err := os.ReadFile(f.nodeKey())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, f.lacks(f.nodeKey())
	}
	if err != nil {
		return nil, fmt.Errorf("read the node's key: %w", err)
	}
	if err := ownerOnly(f.nodeKey()); err != nil {
		return nil, err
	}
	key, err := pki.DecodeKey(keyText)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.nodeKey(), err)
	}
	return f.certificates(key)
}

// certificates reads the certificates of a key.
func (f folder) certificates(key crypto.Signer) (*credentials, error) {
	if creds, err := f.rotatedCredentials(key); f.initialised() && !errors.Is(err, fs.ErrNotExist) {
		return creds, err
	}
	ca, err := readCert(f.caCert())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, f.lacks(f.caCert())
	}
	if err != nil {
		return nil, err
	}
	leaf, err := readCert(f.nodeCert())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, f.lacks(f.nodeCert())
	}
	if err != nil {
		return nil, err
	}
	return assemble(key, ca, leaf)
}

func assemble(key crypto.Signer, ca, leaf *x509.Certificate) (*credentials, error) {
	return bundleCredentials(key, certs.Initial(leaf.Raw, ca.Raw))
}

func readCert(path string) (*x509.Certificate, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read certificate: %w", err)
	}
	certs, err := pki.DecodeCerts(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return certs[0], nil
}

// saveConfig keeps what a node was told when it was made, so that starting it
// needs the folder alone. A file that is there is its owner's.
func (f folder) saveConfig(c Config) error {
	if _, err := os.Lstat(f.config()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if c.Lasting != nil {
		c = *c.Lasting
	}
	d := Defaults()
	told := map[string]any{"listen": c.Listen}
	keep := func(key string, value any, isDefault bool) {
		if !isDefault {
			told[key] = value
		}
	}
	keep("name", c.Name, c.Name == d.Name)
	keep("advertise", c.Advertise, c.Advertise == "")
	keep("labels", c.Labels, len(c.Labels) == 0)
	keep("tls", c.TLS, len(c.TLS.Names) == 0 && c.TLS.CertFile == "")
	keep("peers", c.Peers, len(c.Peers) == 0)
	keep("cpu_millis", c.CPUMillis, c.CPUMillis == 0)
	keep("memory_bytes", c.MemoryBytes, c.MemoryBytes == 0)
	keep("reserved_memory_bytes", c.ReservedMemoryBytes, c.ReservedMemoryBytes == 0)
	text, err := textfile.Marshal(told)
	if err != nil {
		return err
	}
	return writePrivate(f.config(), append([]byte("# Made with the node; see holdfast config validate.\n"), text...))
}

// peerAddrs is the address book for the next start: node ID to host:port.
type peerAddrs map[string]string

func (f folder) readPeers() (peerAddrs, error) {
	b, err := os.ReadFile(f.peers())
	if errors.Is(err, fs.ErrNotExist) {
		return peerAddrs{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the address book: %w", err)
	}
	p := peerAddrs{}
	if err := json.Unmarshal(b, &p); err != nil {
		// A hint only: the raft configuration and the configured peers remain.
		return peerAddrs{}, fmt.Errorf("address book %s: %w", f.peers(), err)
	}
	return p, nil
}

func (f folder) savePeers(p peerAddrs) error {
	b, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	return writePrivate(f.peers(), append(b, '\n'))
}

// ownerOnly refuses a secret that others may read.
func ownerOnly(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if m := info.Mode().Perm(); m&0o077 != 0 {
		return fmt.Errorf("%s has mode %04o, so others may have read it: chmod 600 it, and replace it if this host has other users", path, m)
	}
	return nil
}

// writePrivate replaces a file so that a crash leaves the old or the new one.
func writePrivate(path string, b []byte) error {
	if err := atomicfile.WriteFile(path, b); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}
