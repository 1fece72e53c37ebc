package fsm

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

const (
	// KeyGrace is how long a retired key is kept even if it encrypts nothing:
	// what it signed, and commands in flight, may still need it.
	KeyGrace = time.Hour
	// KeyBytes is the size of an AES-256 key and of an Ed25519 seed.
	KeyBytes = 32

	maxKeyringKeys = 256
)

// Key is one version of the keyring. At most one key is not retired.
type Key struct {
	ID          string `cbor:"1,keyasint"` // random, so that keyrings can be merged
	Version     uint32 `cbor:"2,keyasint"`
	DataKey     []byte `cbor:"3,keyasint"`
	SigningSeed []byte `cbor:"4,keyasint,omitempty"` // empty if restored from a backup
	CreatedAt   int64  `cbor:"5,keyasint,omitempty"`
	RetiredAt   int64  `cbor:"6,keyasint,omitempty"`
}

// Keyring holds the cluster's keys by ID.
var Keyring = DefineTable(Table[Key]{Name: "keyring", Section: 20, Level: 2, Key: func(k Key) string { return k.ID }})

// ActiveKey returns the key that encrypts and signs.
func ActiveKey(r Reader) (Key, bool) {
	for k := range Keyring.Scan(r, "", "") {
		if k.RetiredAt == 0 {
			return k, true
		}
	}
	return Key{}, false
}

// KeysByVersion returns the keyring in ascending order of version.
func KeysByVersion(r Reader) []Key {
	return slices.SortedFunc(Keyring.Scan(r, "", ""), func(a, b Key) int { return cmp.Compare(a.Version, b.Version) })
}

func lastKeyVersion(r Reader) (last uint32) {
	for k := range Keyring.Scan(r, "", "") {
		last = max(last, k.Version)
	}
	return last
}

// RotateKey adds a key and retires the active one.
type RotateKey struct {
	ID          string `cbor:"1,keyasint"`
	DataKey     []byte `cbor:"2,keyasint"`
	SigningSeed []byte `cbor:"3,keyasint"`
	// IfActive, if set, makes the command a no-op unless the active key has this
	// ID. The empty ID stands for no active key.
	IfActive *string `cbor:"4,keyasint,omitempty"`
}

func (c *RotateKey) validate() error {
	if len(c.DataKey) != KeyBytes || len(c.SigningSeed) != KeyBytes {
		return errors.New("key material must be 32 bytes")
	}
	return validateText("key ID", c.ID, 1, maxKeyBytes)
}

// CmdRotateKey applies RotateKey. Result.Count is the new version.
var CmdRotateKey = DefineCommand(20, "rotate_key", 2, func(tx *Tx, c *RotateKey) Result {
	old, found := ActiveKey(tx)
	if c.IfActive != nil && *c.IfActive != old.ID {
		return Result{}
	}
	if _, taken := Keyring.Get(tx, c.ID); taken {
		return refuse(CodeExists, "key %s already exists", c.ID)
	}
	if found {
		if Keyring.Len(tx) >= maxKeyringKeys {
			return refuse(CodeConflict, "the keyring is full (%d keys): wait an hour for retired keys to be dropped", maxKeyringKeys)
		}
		old.RetiredAt = max(tx.Now(), 1)
		Keyring.Put(tx, old)
	}
	version := lastKeyVersion(tx) + 1
	Keyring.Put(tx, Key{ID: c.ID, Version: version, DataKey: c.DataKey, SigningSeed: c.SigningSeed, CreatedAt: tx.Now()})
	return Result{Count: version}
})

// DropKey deletes a retired key that nothing needs any more.
type DropKey struct {
	ID string `cbor:"1,keyasint"`
}

// CmdDropKey applies DropKey.
var CmdDropKey = DefineCommand(21, "drop_key", 2, func(tx *Tx, c *DropKey) Result {
	k, ok := Keyring.Get(tx, c.ID)
	if ok && (k.RetiredAt == 0 || tx.Now() < k.RetiredAt+int64(KeyGrace) || CiphertextsByKey(tx)[k.ID] > 0) {
		return refuse(CodeConflict, "key version %d is still in use", k.Version)
	}
	Keyring.Delete(tx, c.ID)
	return Result{}
})

// retireRestoredKeys numbers the keys that only the backup has.
// A backup's keys join as retired data keys. Their signing keys are discarded,
// or a restore would revive a key that was rotated because it had leaked.
func retireRestoredKeys(tx *Tx, own, backup View) {
	version := lastKeyVersion(own)
	for _, k := range KeysByVersion(backup) {
		if _, known := Keyring.Get(own, k.ID); !known {
			version++
			k.Version, k.SigningSeed, k.RetiredAt = version, nil, max(tx.Now(), 1)
			Keyring.Put(tx, k)
		}
	}
}
