package sealed

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
)

// Contents is the text of a sealed file that was checked to its end. It can be read
// again from the start, as Client.SnapshotRestore needs, without being held in memory.
type Contents struct {
	Kind   Kind
	Size   int64
	SHA256 string // in hex

	rewind func() (io.Reader, error)
	secret Secret
	r      io.Reader // nil at the end
}

// Check reads a whole sealed file. rewind returns the file at its start, each time.
func Check(rewind func() (io.Reader, error), s Secret) (*Contents, error) {
	c := &Contents{rewind: rewind, secret: s}
	if _, err := c.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	sum := sha256.New()
	n, err := io.Copy(sum, c.r)
	if err != nil {
		return nil, err
	}
	c.Size, c.SHA256 = n, hex.EncodeToString(sum.Sum(nil))
	return c, nil
}

// Read continues where Seek or the last Read stopped. A new Contents is at its end.
func (c *Contents) Read(p []byte) (int, error) {
	if c.r == nil {
		return 0, io.EOF
	}
	return c.r.Read(p)
}

// Seek goes to the start or the end.
func (c *Contents) Seek(offset int64, whence int) (int64, error) {
	if offset != 0 || whence == io.SeekCurrent {
		return 0, errors.New("a sealed file must be read sequentially")
	}
	if c.r = nil; whence == io.SeekEnd {
		return c.Size, nil
	}
	file, err := c.rewind()
	if err != nil {
		return 0, err
	}
	r, err := NewReader(file, c.secret)
	if err == nil {
		c.r, c.Kind = r, r.Header.Kind
	}
	return 0, err
}
