package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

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
