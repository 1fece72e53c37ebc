package copystore

import (
	"crypto/rand"
	"os"

	"holdfast/sandbox"
)

// Borrow returns a hidden copy on a task's own empty volume, so that Restore can give the task
// a save. It cannot be opened again. The caller must Discard it, which closes the volume.
func (s *Store) Borrow(volume *sandbox.Volume, o Options) (*Copy, error) {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		volume.Close()
		return nil, err
	}
	c := s.newCopy(rand.Text(), o)
	c.volume = volume
	s.acquire(c.id)
	s.hidden.Store(c.id, true)
	return c, nil
}
