package rpc

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/fxamacker/cbor/v2"

	"holdfast/node/internal/lib/bufpool"
)

// MaxFrameBytes bounds a frame: eight times the largest raft entry, so that a
// forwarded batch and a whole node table fit, and a hostile length does not.
const MaxFrameBytes = 4 << 20

// ErrFrameTooLarge is a frame over MaxFrameBytes, from either side, or over a
// reader's own bound.
var ErrFrameTooLarge = errors.New("rpc: frame too large")

var (
	encMode = must(cbor.CoreDetEncOptions().UserBufferEncMode())
	decMode = must(cbor.DecOptions{
		DupMapKey:        cbor.DupMapKeyEnforcedAPF,
		IndefLength:      cbor.IndefLengthForbidden,
		MaxNestedLevels:  16,
		MaxArrayElements: 1 << 17,
		MaxMapPairs:      1 << 12,
	}.DecMode())
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err) // options are constants: this fails in every test or never
	}
	return v
}

// Encode gives v's CBOR as rpc puts it on the wire.
func Encode(v any) ([]byte, error) { return encMode.Marshal(v) }

// encodeLarge is Encode with a single copy, into a buffer from bufpool. The result is
// expected to hold content of the given size, which may come from a peer.
func encodeLarge(v any, contentBytes int64) ([]byte, error) {
	const overheadBytes = 256
	encoded := bytes.NewBuffer(bufpool.Get(int(min(max(contentBytes, 0), MaxFrameBytes-overheadBytes)) + overheadBytes))
	err := encMode.MarshalToBuffer(v, encoded)
	return encoded.Bytes(), err
}

// Decode reads CBOR that came from a peer.
func Decode(b []byte, v any) error { return decMode.Unmarshal(b, v) }

// WriteFrame writes one frame with a single Write, so that a small frame is a
// single packet.
func WriteFrame(w io.Writer, v any) error {
	var head [4]byte
	frame := frameBuffers.Get().(*bytes.Buffer)
	defer releaseFrameBuffer(frame)
	frame.Write(head[:])
	if err := encMode.MarshalToBuffer(v, frame); err != nil {
		return fmt.Errorf("rpc: encode %T: %w", v, err)
	}
	size := frame.Len() - len(head)
	if size > MaxFrameBytes {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrFrameTooLarge, size, MaxFrameBytes)
	}
	binary.BigEndian.PutUint32(frame.Bytes(), uint32(size))
	_, err := w.Write(frame.Bytes())
	return err
}

// frameBuffers spare a stream of frames from growing a new buffer for each.
var frameBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func releaseFrameBuffer(b *bytes.Buffer) {
	const maxKeptBytes = 1 << 20
	if b.Cap() <= maxKeptBytes {
		b.Reset()
		frameBuffers.Put(b)
	}
}

// ReadFrame reads one frame into v.
func ReadFrame(r io.Reader, v any) error { return ReadFrameUpTo(r, MaxFrameBytes, v) }

// ReadFrameUpTo is ReadFrame with a bound of its own, in bytes: a stranger needs
// less than a peer.
func ReadFrameUpTo(r io.Reader, most uint32, v any) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > most {
		return fmt.Errorf("%w: %d bytes, at most %d", ErrFrameTooLarge, n, most)
	}
	// A length is cheap to claim: the buffer grows with what really arrives.
	body := frameBuffers.Get().(*bytes.Buffer)
	defer releaseFrameBuffer(body)
	if _, err := body.ReadFrom(io.LimitReader(r, int64(n))); err != nil {
		return err
	}
	if body.Len() < int(n) {
		return io.ErrUnexpectedEOF // a frame cut short is no clean end
	}
	if err := decMode.Unmarshal(body.Bytes(), v); err != nil { // it copies what it keeps
		return fmt.Errorf("rpc: decode %T: %w", v, err)
	}
	return nil
}
