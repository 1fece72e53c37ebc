package blobs

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/s2"

	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/node/internal/lib/bufpool"
	"holdfast/node/internal/security/keyring"
)

const (
	sealLabel  = "blob/v1"
	keyPurpose = "blob key"
	ticketLife = 12 * time.Hour // outlasts a slow transfer

	sealOverheadBytes = 4096 // at most, for one object
)

// Part is a chunk and the means to decrypt it.
type Part struct {
	Digest string `cbor:"1,keyasint"`
	Size   int64  `cbor:"2,keyasint"`
	Object string `cbor:"3,keyasint"`
	Key    []byte `cbor:"4,keyasint"`
	Direct bool   `cbor:"5,keyasint,omitempty"` // a worker may read it from the bucket
}

// borrow returns an empty buffer from bufpool, with space for a chunk of that size or for its object.
func borrow(size int64) []byte { return bufpool.Get(int(size) + sealOverheadBytes) }

// seal returns an object: one S2 block in a sealed stream.
func (p Part) seal(data []byte) ([]byte, error) {
	block := s2.Encode(borrow(int64(len(data))), data) //lint:ignore SA1019 S2 is the stored format
	defer bufpool.Put(block)
	sealed := bytes.NewBuffer(borrow(int64(len(block))))
	w, err := storage.NewSealWriter(sealed, p.Key, sealLabel)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(block)
	err = errors.Join(err, w.Close())
	return sealed.Bytes(), err
}

// open verifies an object and returns its content, in dst if that is large enough.
func (p Part) open(dst []byte, sealed io.Reader) ([]byte, error) {
	r, err := storage.NewSealReader(sealed, p.Key, sealLabel)
	if err != nil {
		return nil, err
	}
	buf := bytes.NewBuffer(borrow(p.Size))
	defer bufpool.Put(buf.AvailableBuffer())
	if _, err := buf.ReadFrom(r); err != nil {
		return nil, err
	}
	if n, err := s2.DecodedLen(buf.Bytes()); err != nil || int64(n) != p.Size {
		return nil, fmt.Errorf("chunk %.12s does not expand to %d bytes", p.Digest, p.Size)
	}
	return s2.Decode(dst, buf.Bytes())
}

// authenticate verifies an object without expanding it. Any change fails the decryption.
func (p Part) authenticate(sealed []byte) error {
	r, err := storage.NewSealReader(bytes.NewReader(sealed), p.Key, sealLabel)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, r)
	return err
}

// currentKey returns the ID of the key for new chunks, which changes whenever the
// keyring is rotated.
func (s *Store) currentKey(ctx context.Context) (string, error) {
	active, _ := fsm.ActiveKey(s.host.State)
	if _, ok := fsm.BlobKeys.Get(s.host.State, active.ID); ok {
		return active.ID, nil
	}
	active, err := keyring.Feature.Of(s.host).Active(ctx)
	if err != nil {
		return "", err
	}
	// Derived, so that clusters restored from one backup agree on what an ID means.
	sealed, err := keyring.Seal(active, mac(active.DataKey, keyPurpose), keyPurpose, active.ID)
	if err != nil {
		return "", err
	}
	return active.ID, s.propose(ctx, fsm.CmdAddBlobKey, fsm.BlobKey{ID: active.ID, Key: sealed})
}

func mac(key []byte, message ...string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(strings.Join(message, "\x00")))
	return h.Sum(nil)
}

func (s *Store) openKey(keyID string) ([]byte, error) {
	view := s.host.State.View()
	row, _ := fsm.BlobKeys.Get(view, keyID)
	key, err := keyring.Open(view, row.Key, keyPurpose, keyID)
	if err != nil {
		return nil, fmt.Errorf("open blob key %q: %w", keyID, err)
	}
	return key, nil
}

func (s *Store) derive(keyID string, purpose ...string) ([]byte, error) {
	key, err := s.openKey(keyID)
	if err != nil {
		return nil, err
	}
	return mac(key, purpose...), nil
}

func (s *Store) part(b fsm.Blob) (Part, error) {
	key, err := s.openKey(b.KeyID)
	if err != nil {
		return Part{}, err
	}
	return partOf(b, key), nil
}

// partOf takes the key that b.KeyID names.
func partOf(b fsm.Blob, key []byte) Part {
	p := Part{Digest: b.Digest, Size: b.Size, Object: b.Object, Key: mac(key, "chunk", b.Namespace, b.Digest)}
	if b.Pack != "" {
		p.Object = packedObject(p.Key)
	}
	return p
}

// Ticket returns proof that a principal's transfer of a blob has been counted
// against the rate limit. It grants no access.
func (s *Store) Ticket(ctx context.Context, principal, digest string) (string, error) {
	id, err := s.currentKey(ctx)
	if err != nil {
		return "", err
	}
	return s.ticket(id, s.host.Now().Add(ticketLife).Unix(), principal, digest)
}

func (s *Store) ticket(keyID string, expires int64, principal, digest string) (string, error) {
	sum, err := s.derive(keyID, "ticket", strconv.FormatInt(expires, 10), principal, digest)
	return fmt.Sprintf("%s.%d.%.16x", keyID, expires, sum), err
}

// ValidTicket checks the result of Ticket on any server.
func (s *Store) ValidTicket(ticket, principal, digest string) bool {
	keyID, rest, _ := strings.Cut(ticket, ".")
	seconds, _, _ := strings.Cut(rest, ".")
	expires, _ := strconv.ParseInt(seconds, 10, 64)
	want, err := s.ticket(keyID, expires, principal, digest)
	return err == nil && expires > s.host.Now().Unix() && hmac.Equal([]byte(ticket), []byte(want))
}
