package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"holdfast/internal/atomicfile"
	"holdfast/internal/textfile"
	"holdfast/node/internal/parts/config"
)

// Dir is a node's data folder: where each file of the node itself lies.
// The log's files belong to consensus/storage.
type Dir string

func (f Dir) Path(name string) string { return filepath.Join(string(f), name) }
func (f Dir) NodeKey() string         { return f.Path("node.key") }
func (f Dir) NodeCert() string        { return f.Path("node.crt") }
func (f Dir) CACert() string          { return f.Path("ca.crt") }
func (f Dir) StoreKey() string        { return f.Path("store.key") }
func (f Dir) config() string          { return f.Path("config.yaml") }
func (f Dir) peers() string           { return f.Path("peers.json") }
func (f Dir) Outputs() string         { return f.Path("outputs") }
func (f Dir) Audit() string           { return f.Path("audit") }
func (f Dir) Socket() string          { return f.Path("holdfast.sock") }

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
func (f Dir) lacks(file string) error {
	if _, err := os.Stat(f.Audit()); err != nil { // made when a node starts for the first time
		return fmt.Errorf("%s: %w", f, ErrNotInitialised)
	}
	return &notWhole{string(f), file}
}

// Initialised reports whether a node was made here.
func (f Dir) Initialised() bool {
	_, err := os.Stat(f.NodeCert())
	return err == nil
}

// Exists reports whether a mark is there.
func Exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Make creates the folder for a new node.
func (f Dir) Make() error {
	if f.Initialised() {
		return fmt.Errorf("%s: %w", f, ErrAlreadyInitialised)
	}
	if lost := new(notWhole); errors.As(f.lacks(f.NodeCert()), &lost) {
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

// SaveConfig keeps what a node was told when it was made, so that starting it
// needs the folder alone. A file that is there is its owner's.
func (f Dir) SaveConfig(c config.Config) error {
	if _, err := os.Lstat(f.config()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if c.Lasting != nil {
		c = *c.Lasting
	}
	d := config.Defaults()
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
	return WritePrivate(f.config(), append([]byte("# Made with the node; see holdfast config validate.\n"), text...))
}

// WritePrivate replaces a file so that a crash leaves the old or the new one.
func WritePrivate(path string, b []byte) error {
	if err := atomicfile.WriteFile(path, b); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

func (f Dir) StoredResults() string { return f.Path("results") }

// ResultParts is the directory of the files that stored results have yet to upload.
func (f Dir) ResultParts() string { return f.Path("result-parts") }
