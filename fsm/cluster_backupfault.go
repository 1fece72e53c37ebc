package fsm

import (
	"cmp"
	"fmt"
)

// Where a scheduled backup goes.
const (
	BackupSnapshot  = "snapshot"  // the state alone, to a server's disk
	BackupDirectory = "directory" // with content, to a server's disk
	BackupBucket    = "s3"        // with content, by whichever server leads
)

// MaxBackupErrorBytes bounds BackupFault.Error.
const MaxBackupErrorBytes = 1024

// BackupFault says what was wrong with the latest scheduled backup to a target.
type BackupFault struct {
	Target   string `cbor:"1,keyasint"`
	Node     NodeID `cbor:"2,keyasint"`
	Since    int64  `cbor:"3,keyasint,omitempty"` // Unix ns; set by the state machine
	Error    string `cbor:"4,keyasint,omitempty"`
	Repaired uint64 `cbor:"5,keyasint,omitempty"` // damaged chunks that it replaced
}

// Key returns the fault's key in BackupFaults.
func (f BackupFault) Key() string {
	if f.Target == BackupBucket {
		return f.Target
	}
	return f.Target + "/" + string(f.Node)
}

// None reports whether the backup went well.
func (f BackupFault) None() bool { return f.Error == "" && f.Repaired == 0 }

func (f *BackupFault) validate() error {
	if f.Target != BackupSnapshot && f.Target != BackupDirectory && f.Target != BackupBucket {
		return fmt.Errorf("unknown backup target %.64q", f.Target)
	}
	return cmp.Or(f.Node.validate(), validateText("error", f.Error, 0, MaxBackupErrorBytes))
}

// BackupFaults lets every server report the backups of the others.
var BackupFaults = DefineTable(Table[BackupFault]{
	Name: "backup_faults", Section: 91, Level: 4, Backup: BackupOmit, Key: BackupFault.Key,
})

// CmdSetBackupFault replaces a fault, or deletes it if there is none any more.
var CmdSetBackupFault = DefineCommand(90, "set_backup_fault", 4, func(tx *Tx, f *BackupFault) Result {
	for old := range BackupFaults.Scan(tx, "", "") {
		if tx.nodes[old.Node] == nil && old.Target != BackupBucket {
			BackupFaults.Delete(tx, old.Key())
		}
	}
	if f.None() {
		BackupFaults.Delete(tx, f.Key())
		return Result{}
	}
	f.Since = tx.Now()
	if old, _ := BackupFaults.Get(tx, f.Key()); old.Error != "" && f.Error != "" {
		f.Since = old.Since
	}
	BackupFaults.Put(tx, *f)
	return Result{}
})
