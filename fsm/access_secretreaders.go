package fsm

import "slices"

const (
	// MaxSecretReaders bounds PutSecrets.Readers.
	MaxSecretReaders = 1000
	// secretReaderBytes is what each is charged to the namespace.
	secretReaderBytes = 128
)

// SecretReader is one of the Readers of a StoredSecret.
type SecretReader struct {
	Secret string `cbor:"1,keyasint"`
	Owner  string `cbor:"2,keyasint"`
}

func (c *PutSecrets) readersOf(name string) (owners []string) {
	for _, r := range c.Readers {
		if r.Secret == name {
			owners = append(owners, r.Owner)
		}
	}
	return owners
}

// SetWhileEntitled reports whether an owner is known to have had the right to the secret at
// or after the time at which its value was set. Their work was admitted at the time since.
func (s StoredSecret) SetWhileEntitled(owner string, since int64) bool {
	return s.Current().CreatedAt <= since || slices.Contains(s.Readers, owner)
}
