package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
)

// Bounds of the table UploadBatches.
const (
	UploadLanes       = 4  // batches of one attempt
	MaxBatchUploads   = 64 // uploads of one batch
	MaxObjectKeyBytes = 1024
	MaxUploadIDBytes  = 1024
	// MaxOpenUploads is for a namespace. It also counts those that wait to be aborted.
	MaxOpenUploads = 8192
)

// OutputTo is the bucket to which a task's outputs go if it succeeds.
type OutputTo struct {
	URL       string       `cbor:"1,keyasint"`           // s3://BUCKET/PREFIX/
	Overwrite bool         `cbor:"2,keyasint,omitempty"` // also objects that no task wrote
	Access    RemoteAccess `cbor:"3,keyasint,omitzero"`  // zero until the spec has been admitted
	Cluster   string       `cbor:"4,keyasint,omitempty"` // the ID of the one that admitted it
}

// UploadBatch has multipart uploads of one attempt that may be unfinished. It is recorded before
// the uploads begin, and again with their IDs before they get content. So every upload can be
// found and aborted, which is also what keeps a replaced attempt from completing one.
type UploadBatch struct {
	Namespace string       `cbor:"1,keyasint"`
	Dir       string       `cbor:"2,keyasint"` // the URL of the task's own prefix
	Task      TaskID       `cbor:"3,keyasint"`
	Attempt   uint32       `cbor:"4,keyasint"`
	Lane      uint8        `cbor:"5,keyasint,omitempty"` // an attempt has one batch in each
	ID        string       `cbor:"6,keyasint"`           // random
	Access    RemoteAccess `cbor:"7,keyasint"`
	Names     []string     `cbor:"8,keyasint"`           // below Dir
	Uploads   []string     `cbor:"9,keyasint,omitempty"` // their IDs, once all have begun

	// Strays means that the names may have further uploads, without content, whose IDs were lost.
	Strays bool `cbor:"10,keyasint,omitempty"`

	// Claim makes the row a claim to Dir, which has ClaimLane and no uploads.
	Claim *DirectoryClaim `cbor:"330,keyasint,omitempty"`

	// The state sets these.
	RecordedAt int64 `cbor:"11,keyasint,omitempty"`
	Void       bool  `cbor:"12,keyasint,omitempty"` // a restore has replaced its task
}

// UploadsInto returns the prefix of the keys of the batches with some Dir.
func UploadsInto(namespace, dir string) string {
	sum := sha256.Sum256([]byte(dir))
	return fmt.Sprintf("%s/%x/", namespace, sum[:8])
}

// Key returns the row's key in UploadBatches.
func (b UploadBatch) Key() string {
	return fmt.Sprintf("%s%s/%d/%d", UploadsInto(b.Namespace, b.Dir), b.Task, b.Attempt, b.Lane)
}

// UploadBatches has a row until its uploads have been completed or aborted.
var UploadBatches = DefineTable(Table[UploadBatch]{
	Name: "unfinished_uploads", Section: 102, Level: OutputToLevel, Backup: BackupOmit, Namespaced: true, Key: UploadBatch.Key,
})

// voidUploads follows a restore, after which the numbers of the uploads' attempts may be used again.
func voidUploads(tx *Tx) {
	for b := range UploadBatches.Scan(tx, "", "") {
		b.Void = true
		UploadBatches.Put(tx, b)
	}
}

func (m *machine) mayComplete(b *UploadBatch) bool {
	t := m.tasks.get(b.Task)
	return !b.Void && t != nil && t.state == Running && t.attempt == b.Attempt && NamespaceName(t.shape.Namespace) == b.Namespace
}

// Abandoned reports whether a batch's attempt has ended. That never changes back.
func (s *State) Abandoned(b *UploadBatch) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return !s.m.mayComplete(b)
}

// RecordUploads adds a batch without Uploads to a free lane, or gives that batch its Uploads.
// It also adds a claim, unless that has a rival.
type RecordUploads struct {
	Batch UploadBatch `cbor:"1,keyasint"`
}

func (c *RecordUploads) featureLevel() uint32 { return levelIf(c.Batch.Claim != nil, ClaimLevel) }

func (c *RecordUploads) validate() error {
	b := &c.Batch
	if b.Claim != nil {
		return b.validateClaim()
	}
	paired := len(b.Uploads) == 0 || len(b.Uploads) == len(b.Names)
	if b.Lane >= UploadLanes || len(b.Names) == 0 || len(b.Names) > MaxBatchUploads || !paired {
		return fmt.Errorf("a batch needs a lane below %d, 1 to %d names, and an upload for each or for none", UploadLanes, MaxBatchUploads)
	}
	err := cmp.Or(validateText("id", b.ID, 1, maxNameBytes), validateText("dir", b.Dir, 1, 2*MaxObjectKeyBytes))
	for _, name := range b.Names {
		err = cmp.Or(err, validateText("name", name, 1, MaxObjectKeyBytes))
	}
	for _, id := range b.Uploads {
		err = cmp.Or(err, validateText("upload ID", id, 1, MaxUploadIDBytes))
	}
	return err
}

// CmdRecordUploads applies a RecordUploads, only for a running attempt.
var CmdRecordUploads = DefineCommand(102, "record_uploads", OutputToLevel, func(tx *Tx, c *RecordUploads) Result {
	b := c.Batch
	old, taken := UploadBatches.Get(tx, b.Key())
	announces := len(b.Uploads) == 0
	continues := taken && !old.Void && old.ID == b.ID && slices.Equal(old.Names, b.Names)
	switch {
	case !tx.mayComplete(&b):
		return refuse(CodeConflict, "attempt %d of task %s is no longer running", b.Attempt, b.Task)
	case b.Claim != nil:
		if _, found := rivalClaim(tx, &b, tx.mayComplete); found {
			return refuse(CodeConflict, "another task is writing to that directory")
		}
	case announces && taken, !announces && !continues:
		return refuse(CodeConflict, "another batch of uploads has taken the place of this one")
	case announces && openUploads(tx, b.Namespace)+len(b.Names) > MaxOpenUploads:
		return refuse(CodeConflict, "namespace %q has too many unfinished uploads (max %d)", b.Namespace, MaxOpenUploads)
	}
	b.RecordedAt = tx.Now()
	UploadBatches.Put(tx, b)
	return Result{}
})

func openUploads(r Reader, namespace string) (count int) {
	for b := range UploadBatches.Scan(r, namespace+"/", "") {
		count += len(b.Names)
	}
	return count
}

// ForgetUploads removes a batch whose uploads have been completed or aborted.
type ForgetUploads struct {
	Key     string `cbor:"1,keyasint"`
	ID      string `cbor:"2,keyasint"`
	Uploads int    `cbor:"3,keyasint,omitempty"` // how many IDs the proposer has seen
}

// CmdForgetUploads applies a ForgetUploads. It does nothing if the batch is gone.
var CmdForgetUploads = DefineCommand(103, "forget_uploads", OutputToLevel, func(tx *Tx, c *ForgetUploads) Result {
	b, found := UploadBatches.Get(tx, c.Key)
	if !found || b.ID != c.ID {
		return Result{}
	}
	if len(b.Uploads) != c.Uploads {
		return refuse(CodeConflict, "the batch's uploads have begun meanwhile")
	}
	UploadBatches.Delete(tx, c.Key)
	return Result{}
})

// ClaimLane is the Lane of a claim's row in UploadBatches.
const ClaimLane = UploadLanes

// DirectoryClaim lets attempts that may write the same objects do so one after the other. It
// holds until its row is removed or its attempt ends.
type DirectoryClaim struct {
	// Shared claims do not exclude each other.
	Shared bool `cbor:"1,keyasint,omitempty"`
	// Entries are the only names in the directory below which the attempt writes. Without any, it may write anywhere.
	Entries []string `cbor:"2,keyasint,omitempty"`
}

func (b *UploadBatch) validateClaim() error {
	if b.Lane != ClaimLane || len(b.Names)+len(b.Uploads) > 0 || len(b.Claim.Entries) > MaxBatchUploads {
		return fmt.Errorf("a claim needs lane %d, no uploads, and at most %d entries", ClaimLane, MaxBatchUploads)
	}
	err := cmp.Or(validateText("id", b.ID, 1, maxNameBytes), validateText("dir", b.Dir, 1, 2*MaxObjectKeyBytes))
	for _, entry := range b.Claim.Entries {
		err = cmp.Or(err, validateText("entry", entry, 1, MaxObjectKeyBytes))
	}
	return err
}

// reaches reports whether a claim's attempt may write into a directory that is its own or below it.
func (b *UploadBatch) reaches(dir string) bool {
	below, inside := strings.CutPrefix(dir, b.Dir)
	entry, _, _ := strings.Cut(below, "/")
	return inside && (below == "" || len(b.Claim.Entries) == 0 || slices.Contains(b.Claim.Entries, entry))
}

func rivalClaim(r Reader, claim *UploadBatch, holds func(*UploadBatch) bool) (UploadBatch, bool) {
	for other := range UploadBatches.Scan(r, "", "") {
		if other.Claim == nil || other.Task == claim.Task || other.Access.Host != claim.Access.Host {
			continue
		}
		bothShare := other.Claim.Shared && claim.Claim.Shared
		overlap := other.reaches(claim.Dir) || claim.reaches(other.Dir)
		if overlap && !bothShare && holds(new(other)) {
			return other, true
		}
	}
	return UploadBatch{}, false
}

// RivalClaim returns the claim, of any namespace, for which another must wait.
func (s *State) RivalClaim(claim *UploadBatch) (UploadBatch, bool) {
	return rivalClaim(s, claim, func(b *UploadBatch) bool { return !s.Abandoned(b) })
}
