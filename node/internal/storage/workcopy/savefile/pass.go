package savefile

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
	"holdfast/internal/safetar"
	"holdfast/sandbox"
)

const (
	// maxPendingBytes ends a segment whose entries' names take this much memory.
	maxPendingBytes = 8 << 20
	entryBytes      = 200 // of memory, besides the names
)

var errOverBudget = errors.New("too much has changed to read it during one freeze")

// piece is a chunk of a save. Its digest is known only once it has been stored.
type piece struct {
	key   contentKey
	chunk blob.Chunk
}

// contentKey recognizes a chunk many times faster than its digest would. The seed is
// secret, and only chunks of one workspace are compared.
type contentKey struct {
	hash uint64
	size int
}

var contentSeed = maphash.MakeSeed()

// fileID identifies the file behind hard links.
type fileID struct {
	layer  uint8
	inode  uint64
	system bool // each part of a save is an archive by itself
}

// pass is one walk over the files, which cuts them into segments.
type pass struct {
	walker
	options  PackOptions
	inMemory bool
	known    memory
	keep     func(*piece, []byte) error // is given each new piece, and must copy the data

	// settledBefore is the change time below which a file cannot change again unnoticed.
	settledBefore int64
	// unfrozen makes the pass store only what is settled. It is no save by itself.
	unfrozen    bool
	budgetBytes int64 // zero is none
	spentBytes  int64
	segments    blob.Segments

	pieces        []*piece
	learned       memory
	entries       int
	skipped       blob.Skipped
	skippedSystem bool
	filledBytes   int64
	outsideDocker uint64               // see Result
	firstNames    map[fileID]*location // of files with several
	emptyHome     []entry              // directories that are saved only if something lies in them

	segment segment
	buf     []byte // the start of the next piece

	pageHashes []uint64 // of the piece that is being kept
	large      []entry  // the files that may need drafts
}

// segment is the entries since the last cut.
type segment struct {
	entries     []entry
	memoryBytes int
	fingerprint []byte
	unsettled   bool // an entry could change without a change in the fingerprint
	newHugeFile bool
	incomplete  bool // writing it left something out
	pieces      []*piece
}

// newPass prepares a pass over files whose pages were all clean at cleanAt.
func (s *saving) newPass(cleanAt time.Time, keep func(*piece, []byte) error) *pass {
	p := &pass{
		walker:  walker{layers: [layerCount]*os.File{s.layers.Upper, s.layers.Base, s.layers.Image}, writable: s.layers.Writable, skipTmp: s.layers.SkipTmp},
		options: s.options, inMemory: s.layers.InMemory, known: s.known, keep: keep,

		settledBefore: cleanAt.Add(-clockTick).UnixNano(),
		segments:      blob.SegmentsFor(s.options.TotalBytes),
		learned:       newMemory(),
		firstNames:    map[fileID]*location{},
	}
	p.rootOnly = s.layers.RootOnly
	p.listings = s.layers.Listings
	p.skip = p.noteSkipped
	p.options.maxExtents = cmp.Or(p.options.maxExtents, safetar.MaxExtents)
	return p
}

func (p *pass) run(ctx context.Context) error {
	p.visit = func(e *entry) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return p.take(e)
	}
	if err := p.walk(); err != nil {
		return err
	}
	return p.cut(true)
}

func (p *pass) noteSkipped(e *entry, why string) {
	p.skipped.Add(fmt.Errorf("%.100q (%s)", "/"+e.layerPath, why))
	p.skippedSystem = p.skippedSystem || isSystem(e.archiveName)
}

// take adds an entry to the save, and ends the segment if it is time.
func (p *pass) take(e *entry) error {
	if e.kind == tar.TypeFifo && p.options.Format == Format3 {
		return nil
	}
	// Without this, the save of a workspace with an empty home would hold more than /work.
	if !p.writable && e.kind == tar.TypeDir && isSystem(e.archiveName) && strings.HasPrefix(HomeDir+"/", "/"+e.layerPath+"/") {
		p.emptyHome = append(p.emptyHome, *e)
		return nil
	}
	for i := range p.emptyHome {
		p.add(&p.emptyHome[i])
	}
	p.emptyHome = nil

	if e.kind == tar.TypeReg && !p.resolveHardLink(e) {
		p.skip(e, "a huge sparse file in too many pieces")
		return nil
	}
	size := e.dataBytes()
	if p.segments.StartsAt(size) {
		if err := p.cut(false); err != nil {
			return err
		}
	}
	p.add(e)
	if p.entries > safetar.MaxEntries {
		return errTooManyFiles
	}
	endsSegment := p.segments.EndsAfter(e.archiveName, size)
	if endsSegment || p.segment.memoryBytes > maxPendingBytes {
		return p.cut(false)
	}
	return nil
}

// resolveHardLink turns a further name of a file into a link. It returns false for a
// file that cannot be saved.
func (p *pass) resolveHardLink(e *entry) bool {
	id := fileID{e.layer, e.stat.inode, isSystem(e.archiveName)}
	if first, ok := p.firstNames[id]; ok {
		e.kind = tar.TypeLink
		e.hardLink = first.String()
		return true
	}
	if !p.affordsHoles(e) {
		return false
	}
	if e.stat.links > 1 {
		p.firstNames[id] = &location{e.parent.location, e.name}
	}
	return true
}

// dataBytes is roughly how much content the entry adds to the save.
func (e *entry) dataBytes() int64 {
	switch {
	case e.kind != tar.TypeReg:
		return 0
	case e.stat.isSparse():
		return e.stat.blocks * blockBytes
	}
	return e.stat.size
}

func (p *pass) add(e *entry) {
	p.entries++
	s := &p.segment
	s.entries = append(s.entries, *e)
	s.memoryBytes += entryBytes + len(e.archiveName) + len(e.layerPath) + len(e.hardLink)

	from := len(s.fingerprint)
	s.fingerprint = append(s.fingerprint, e.archiveName...)
	s.fingerprint = append(s.fingerprint, 0, e.kind, e.layer)
	s.fingerprint = append(s.fingerprint, e.hardLink...)
	s.fingerprint = append(s.fingerprint, 0)
	for _, value := range [...]int64{int64(e.stat.mode), int64(e.stat.inode), e.stat.size, e.stat.modified.Nano(), e.stat.changed.Nano()} {
		s.fingerprint = binary.AppendVarint(s.fingerprint, value)
	}

	if e.layer != upperLayer {
		return // the others never change
	}
	if e.kind != tar.TypeDir && !blob.Within(e.layerPath, sandbox.DockerDir[1:]) {
		p.outsideDocker += maphash.Bytes(contentSeed, s.fingerprint[from:])
	}
	if !p.settled(e.stat) || p.inMemory && e.kind == tar.TypeReg {
		s.unsettled = true
	}
	if p.unfrozen && !p.inMemory && e.dataBytes() >= max(draftedFileBytes, int64(p.segments)) {
		p.large = append(p.large, *e)
	}
	if e.dataBytes() >= hugeFileBytes {
		p.learned.huge[e.stat.inode] = true
		s.newHugeFile = !p.known.huge[e.stat.inode]
	}
}

// settled reports whether a file cannot change again without a new change time.
func (p *pass) settled(stat fileStat) bool {
	changed := stat.changed.Nano()
	if stat.changed.Nsec == 0 { // an old volume has times in whole seconds
		changed += int64(time.Second)
	}
	return changed < p.settledBefore
}

// stillSettled is settled for an open file.
func (p *pass) stillSettled(fd int) bool {
	var now unix.Stat_t
	return unix.Fstat(fd, &now) == nil && p.settled(fileStatOf(&now))
}

// cut ends a segment, and reads it unless it is known.
func (p *pass) cut(last bool) error {
	s := &p.segment
	if len(s.entries) == 0 && !last {
		return nil
	}
	defer func() { *s = segment{entries: s.entries[:0], fingerprint: s.fingerprint[:0]} }()

	s.fingerprint = fmt.Append(s.fingerprint, last, p.options.Format, p.options.Owners)
	key := sha256.Sum256(s.fingerprint)
	pieces, known := p.known.segments[key]
	if !known {
		if p.unfrozen && s.unsettled && !s.newHugeFile && !p.inMemory {
			return nil // it would have to be read again
		}
		err := p.writeSegment(last)
		if p.unfrozen && changedMeanwhile(err) {
			return nil // the frozen pass reads it
		}
		if err != nil {
			return err
		}
		pieces = s.pieces
	}
	if !s.unsettled && !s.incomplete {
		p.learned.segments[key] = pieces
	}
	for _, piece := range pieces {
		p.learned.pieces[piece.key] = piece
	}
	p.pieces = append(p.pieces, pieces...)
	if len(p.pieces) > blob.MaxChunks {
		return blob.ErrTooLarge
	}
	return nil
}

func changedMeanwhile(err error) bool {
	return errors.Is(err, blob.ErrChanged) || errors.Is(err, fs.ErrNotExist)
}

// place is where the piece that is being kept lies in its segment.
func (p *pass) place() place {
	if len(p.segment.entries) != 1 {
		return place{}
	}
	return place{p.segment.entries[0].archiveName, len(p.segment.pieces)}
}

// keyOf hashes a piece, and leaves the hashes of its pages in p.pageHashes.
func (p *pass) keyOf(data []byte) contentKey {
	var all maphash.Hash
	all.SetSeed(contentSeed)
	p.pageHashes = p.pageHashes[:0]
	for page := range slices.Chunk(data, pageBytes) {
		hash := maphash.Bytes(contentSeed, page)
		p.pageHashes = append(p.pageHashes, hash)
		maphash.WriteComparable(&all, hash)
	}
	return contentKey{all.Sum64(), len(data)}
}

// spend counts work against the pass's budget.
func (p *pass) spend(bytes int64) error {
	p.spentBytes += bytes
	if p.budgetBytes > 0 && p.spentBytes > p.budgetBytes {
		return errOverBudget
	}
	return nil
}

// endPiece makes a piece of the buffer, and keeps it unless its content is known.
func (p *pass) endPiece() error {
	data := p.buf
	if len(data) == 0 {
		return nil
	}
	p.buf = p.buf[:0]
	key := p.keyOf(data)
	found := cmp.Or(p.known.pieces[key], p.learned.pieces[key])
	if found == nil {
		found = &piece{key: key}
		if err := p.spend(int64(len(data))); err != nil {
			return err
		}
		if err := p.keep(found, data); err != nil {
			return err
		}
		p.learned.pieces[key] = found
	}
	p.segment.pieces = append(p.segment.pieces, found)
	return nil
}
