package fsm

// Checkpoint marks the last time that something was done with the whole state.
type Checkpoint struct {
	Kind  string `cbor:"1,keyasint"`
	Index uint64 `cbor:"2,keyasint"`
	At    int64  `cbor:"3,keyasint"` // Unix ns
	Node  NodeID `cbor:"4,keyasint"`
}

// The kinds of checkpoint.
const (
	CheckpointHash    = "hash"    // every server hashes its state after this entry
	CheckpointBackup  = "backup"  // a backup was completed
	CheckpointContent = "content" // a backup with all content was completed
)

// Checkpoints holds the latest checkpoint of each kind.
var Checkpoints = DefineTable(Table[Checkpoint]{
	Name: "checkpoints", Section: 105, Level: 2, Backup: BackupOmit,
	Key: func(c Checkpoint) string { return c.Kind },
})

// SetCheckpoint replaces the checkpoint of a kind.
type SetCheckpoint struct {
	Kind string `cbor:"1,keyasint"`
	Node NodeID `cbor:"2,keyasint"`
}

func (c *SetCheckpoint) validate() error { return c.Node.validate() }

func (c *SetCheckpoint) featureLevel() uint32 {
	if c.Kind == CheckpointContent {
		return contentCheckpointLevel
	}
	return Checkpoints.Level
}

// CmdSetCheckpoint applies SetCheckpoint.
var CmdSetCheckpoint = DefineCommand(106, "set_checkpoint", 2, func(tx *Tx, c *SetCheckpoint) Result {
	if c.Kind != CheckpointHash && c.Kind != CheckpointBackup && c.Kind != CheckpointContent {
		return refuse(CodeInvalid, "unknown kind of checkpoint %.64q", c.Kind)
	}
	Checkpoints.Put(tx, Checkpoint{Kind: c.Kind, Index: tx.index, At: tx.Now(), Node: c.Node})
	return Result{}
})
