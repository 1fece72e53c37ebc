package fsm

import (
	"errors"
)

// NodeDisk is what a node last reported of the file system with its data directory, and of its host's memory.
type NodeDisk struct {
	Node       NodeID `cbor:"1,keyasint"`
	TotalBytes int64  `cbor:"2,keyasint,omitempty"`
	FreeBytes  int64  `cbor:"3,keyasint,omitempty"` // including caches, which can be evicted
	TaskBytes  int64  `cbor:"4,keyasint,omitempty"` // for working directories, including those in use
	Low        bool   `cbor:"5,keyasint,omitempty"`
	Full       bool   `cbor:"6,keyasint,omitempty"` // it could not keep a task's output

	// TakenMemoryBytes is the part of the node's memory offer that other programs on its host use.
	TakenMemoryBytes int64 `cbor:"70,keyasint,omitempty"`
}

func (d *NodeDisk) featureLevel() uint32 { return levelIf(d.TakenMemoryBytes != 0, TakenMemoryLevel) }

// NodeDisks has a row for each node that has reported its disk.
var NodeDisks = DefineTable(Table[NodeDisk]{
	Name: "node_disks", Section: 124, Level: 3, Backup: BackupOmit, Key: func(d NodeDisk) string { return string(d.Node) },
})

// maxDiskBytes keeps sums over a node's attempts from overflowing.
const maxDiskBytes = 1 << 60

func (d *NodeDisk) validate() error {
	if min(d.TotalBytes, d.FreeBytes, d.TaskBytes, d.TakenMemoryBytes) < 0 || max(d.TotalBytes, d.FreeBytes, d.TaskBytes, d.TakenMemoryBytes) > maxDiskBytes {
		return errors.New("a disk size is out of range")
	}
	return nil
}

// CmdSetNodeDisk stores a NodeDisk. A node's first report also deletes the rows of
// removed nodes, which bounds the table.
var CmdSetNodeDisk = DefineCommand(124, "set_node_disk", 3, func(tx *Tx, d *NodeDisk) Result {
	if n, refusal := tx.liveNode([]byte(d.Node)); n == nil {
		return refusal
	}
	if _, known := NodeDisks.Get(tx, string(d.Node)); !known {
		for old := range NodeDisks.Scan(tx, "", "") {
			if tx.nodes[old.Node] == nil {
				NodeDisks.Delete(tx, string(old.Node))
			}
		}
	}
	NodeDisks.Put(tx, *d)
	return Result{}
})

// WorkerDisk is the disk of a WorkerView. The zero value, for a node that has not
// reported, fits every task. Only the scheduler counts disk: the worker checks again.
type WorkerDisk struct {
	Known, Full           bool
	TotalBytes, UsedBytes int64 // for working directories
}

// Free returns how large a working directory fits now.
func (d WorkerDisk) Free() int64 {
	if !d.Known {
		return 1<<63 - 1
	}
	return max(0, d.TotalBytes-d.UsedBytes)
}

// Fits reports whether the node has the disk space to start a task.
func (d WorkerDisk) Fits(s *Shape) bool { return !d.Full && s.DiskBytes <= d.Free() }

// Holds reports whether a task fits beside attempts that use so many bytes.
func (d WorkerDisk) Holds(s *Shape, used int64) bool {
	d.UsedBytes = used
	return d.Fits(s)
}

func (m *machine) workerDisk(n *node) WorkerDisk {
	row, known := NodeDisks.Get(m, string(n.id))
	return n.diskAs(row, known)
}

func (n *node) diskAs(reported NodeDisk, known bool) WorkerDisk {
	return WorkerDisk{Known: known, Full: reported.Full, TotalBytes: reported.TaskBytes, UsedBytes: n.used.DiskBytes}
}
