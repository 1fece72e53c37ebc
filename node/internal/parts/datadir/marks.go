package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"holdfast/sandbox"
)

// ephemeralMark exists if an ephemeral token admitted the node.
func (f Dir) ephemeralMark() string { return f.Path("ephemeral") }

func (f Dir) IsEphemeral() bool {
	_, err := os.Stat(f.ephemeralMark())
	return err == nil
}

// MarkEphemeral also clears the mark of an interrupted attempt to join.
func (f Dir) MarkEphemeral(is bool) error {
	if is {
		return WritePrivate(f.ephemeralMark(), nil)
	}
	if err := os.Remove(f.ephemeralMark()); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

func (f Dir) RemovedMark() string { return f.Path("removed") }

// CopyingMark exists from a server's joining until it has first held its copies of the stored
// files. It tells a new voter, which must copy them to be settled, from one that restarts.
func (f Dir) CopyingMark() string { return f.Path("copying-files") }

// ReplacedMark exists once the leader has begun to remove this worker for its successor.
func (f Dir) ReplacedMark() string { return f.Path("replaced") }

func (f Dir) WasReplaced() bool { return Exists(f.ReplacedMark()) }

// predecessorFile has the user IDs of the sandboxes of the node that this one has replaced.
func (f Dir) predecessorFile() string { return f.Path("predecessor-uids") }

// SavePredecessor also clears the file of an interrupted attempt to join.
func (f Dir) SavePredecessor(ids *sandbox.IDRange) error {
	if ids == nil {
		return os.RemoveAll(f.predecessorFile())
	}
	text, _ := json.Marshal(ids) // it has only numbers
	return WritePrivate(f.predecessorFile(), text)
}

// BesidePredecessor keeps two tenants' sandboxes from running as the same user. It moves
// default user IDs away from those of the replaced node, and refuses configured ones.
func (f Dir) BesidePredecessor(cfg sandbox.Config) (sandbox.Config, error) {
	var other sandbox.IDRange
	text, err := os.ReadFile(f.predecessorFile())
	if errors.Is(err, os.ErrNotExist) {
		return cfg, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &other)
	}
	if err != nil {
		return cfg, fmt.Errorf("read the user IDs of the node that this one replaces: %w", err)
	}
	cfg = cfg.Beside(other)
	if own := cfg.UserIDs(); own.First <= other.Last && other.First <= own.Last {
		return cfg, fmt.Errorf("configuration: the node that this one replaces runs its sandboxes under the user IDs %d to %d too: "+
			"set sandbox.uid_base and uid_count to another range, or delete %s if that node has left", other.First, other.Last, f.predecessorFile())
	}
	return cfg, nil
}

// inheritedFile has the key namespaces of the node that this one has replaced, one name in each line.
func (f Dir) inheritedFile() string { return f.Path("predecessor-namespaces") }

// SaveInheritedNamespaces also clears the file of an interrupted attempt to join.
func (f Dir) SaveInheritedNamespaces(names []string) error {
	if len(names) == 0 {
		return os.RemoveAll(f.inheritedFile())
	}
	return WritePrivate(f.inheritedFile(), []byte(strings.Join(names, "\n")+"\n"))
}

// InheritedNamespaces returns none unless this node has replaced one that admitted only some.
func (f Dir) InheritedNamespaces() ([]string, error) {
	text, err := os.ReadFile(f.inheritedFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	names := strings.Fields(string(text))
	if err == nil && len(names) == 0 {
		err = errors.New(f.inheritedFile() + " is empty")
	}
	if err != nil {
		return nil, fmt.Errorf("read the namespaces of the node that this one replaces: %w; set the key namespaces instead", err)
	}
	return names, nil
}

func (f Dir) RemovedServers() string { return f.Path("removed-servers") }

func (f Dir) ReadRemovedServers() ([]string, error) {
	text, err := os.ReadFile(f.RemovedServers())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the list of removed servers: %w", err)
	}
	return strings.Fields(string(text)), nil
}

const quarantineFile = "quarantined"

// Quarantine records why a data directory must not be started again, since a
// supervisor would otherwise bring it straight back. It returns the reason.
func (f Dir) Quarantine(reason error) error {
	return errors.Join(reason, WritePrivate(f.Path(quarantineFile), []byte(reason.Error())))
}

func (f Dir) Quarantined() error {
	reason, err := os.ReadFile(f.Path(quarantineFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return fmt.Errorf("%s forbids starting this data directory. When it last ran, %s", f.Path(quarantineFile), reason)
}
