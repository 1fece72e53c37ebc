package fsm

import (
	"cmp"
	"errors"
	"slices"
	"strings"
)

const (
	// MaxSecretBytes bounds a stored value, like a secret inside a spec.
	MaxSecretBytes = 16 << 10
	// SecretVersionsKept is the length of a secret's history.
	SecretVersionsKept = 10

	// Every server holds all secrets in memory, so each namespace has a budget.
	maxNamespaceSecretBytes = 64 << 20
	secretVersionOverhead   = 512 // bytes charged besides the ciphertext
)

// SecretRef gives a task a stored secret of its namespace.
type SecretRef struct {
	Name     string `cbor:"1,keyasint"`
	Env      string `cbor:"2,keyasint,omitempty"` // a variable instead of a file
	Optional bool   `cbor:"3,keyasint,omitempty"`
}

// StoredSecret is a named secret with its recent versions.
type StoredSecret struct {
	Namespace  string          `cbor:"1,keyasint"`
	Name       string          `cbor:"2,keyasint"`
	Versions   []SecretVersion `cbor:"3,keyasint"` // oldest first
	Uses       uint64          `cbor:"4,keyasint,omitempty"`
	LastUsedAt int64           `cbor:"5,keyasint,omitempty"`
	DayUses    uint64          `cbor:"6,keyasint,omitempty"` // on the UTC day of LastUsedAt

	// Readers owned work that names the secret, and had the right to it, when its value was set.
	Readers []string `cbor:"410,keyasint,omitempty"`
}

// SecretVersion is one value of a secret.
type SecretVersion struct {
	Version      uint32 `cbor:"1,keyasint"`
	Value        Sealed `cbor:"2,keyasint"`
	CreatedAt    int64  `cbor:"3,keyasint,omitempty"`
	CreatedBy    string `cbor:"4,keyasint,omitempty"`
	RestoredFrom uint32 `cbor:"5,keyasint,omitempty"`
	SetAt        int64  `cbor:"6,keyasint,omitempty"` // when the value was first stored; a rollback keeps it

	Binding *HostBinding `cbor:"7,keyasint,omitempty"` // nil if tasks may read the value
}

// Current returns the newest version, or the zero version if there is none.
func (s StoredSecret) Current() SecretVersion {
	if len(s.Versions) == 0 {
		return SecretVersion{}
	}
	return s.Versions[len(s.Versions)-1]
}

// Find returns a version that is still in the history.
func (s StoredSecret) Find(version uint32) (SecretVersion, bool) {
	for _, v := range s.Versions {
		if v.Version == version {
			return v, true
		}
	}
	return SecretVersion{}, false
}

func (s StoredSecret) size() (n int64) {
	for _, v := range s.Versions {
		n += int64(len(v.Value.Data)) + secretVersionOverhead
	}
	return n + int64(len(s.Readers))*secretReaderBytes
}

// SecretKey returns a key of Secrets. The empty namespace is the default one.
func SecretKey(namespace, name string) string { return NamespaceName(namespace) + "/" + name }

// Secrets holds the stored secrets by SecretKey.
var Secrets = DefineSealed(DefineTable(Table[StoredSecret]{
	Name: "secrets", Section: 21, Level: 2, Namespaced: true,
	Key: func(s StoredSecret) string { return SecretKey(s.Namespace, s.Name) },
}), func(s *StoredSecret) (fields []*Sealed) {
	for i := range s.Versions {
		fields = append(fields, &s.Versions[i].Value)
	}
	return fields
})

type secretTotal struct {
	Namespace string `cbor:"1,keyasint"`
	Bytes     int64  `cbor:"2,keyasint"`
}

var secretTotals = DefineTable(Table[secretTotal]{
	Name: "secret_totals", Section: 22, Level: 2, Backup: BackupOmit, Key: func(t secretTotal) string { return t.Namespace },
})

// chargeSecrets adds to a namespace's total and returns the new total.
func chargeSecrets(tx *Tx, namespace string, delta int64) int64 {
	total, _ := secretTotals.Get(tx, namespace)
	if total.Bytes += delta; total.Bytes == 0 {
		secretTotals.Delete(tx, namespace)
	} else {
		secretTotals.Put(tx, secretTotal{namespace, total.Bytes})
	}
	return total.Bytes
}

// chargeRestoredSecrets counts the secrets that only the backup has against their namespaces.
func chargeRestoredSecrets(tx *Tx, own, backup View) {
	for s := range Secrets.Scan(backup, "", "") {
		if _, kept := Secrets.Get(own, Secrets.Key(s)); !kept {
			chargeSecrets(tx, s.Namespace, s.size())
		}
	}
}

// PutSecrets adds a version to each of several secrets: all of them or none.
type PutSecrets struct {
	Namespace string        `cbor:"1,keyasint"`
	Writes    []SecretWrite `cbor:"2,keyasint"`

	Readers []SecretReader `cbor:"410,keyasint,omitempty"`
}

// SecretWrite is a new version. Its ciphertext is bound to the version number,
// so the proposer chooses the number and retries after CodeExists.
type SecretWrite struct {
	Name         string `cbor:"1,keyasint"`
	Version      uint32 `cbor:"2,keyasint"`
	Value        Sealed `cbor:"3,keyasint"`
	RestoredFrom uint32 `cbor:"4,keyasint,omitempty"`

	Binding *HostBinding `cbor:"5,keyasint,omitempty"`
}

func (c *PutSecrets) featureLevel() (level uint32) {
	level = levelIf(len(c.Readers) > 0, InventoryLevel)
	for _, w := range c.Writes {
		if b := w.Binding; b != nil {
			level = max(level, levelIf(b.S3Endpoint != "", RemoteLevel), levelIf(b.S3Encryption+b.S3KMSKey != "", BucketEncryptionLevel))
		}
	}
	return level
}

func (c *PutSecrets) validate() error {
	for _, w := range c.Writes {
		if err := validateText("secret name", w.Name, 1, maxKeyBytes); err != nil {
			return err
		}
		if strings.Contains(c.Namespace+w.Name, "/") {
			return errors.New("a secret's namespace and name must not contain a slash")
		}
		if len(w.Value.Data)+len(w.Value.AAD) > MaxSecretBytes+secretVersionOverhead {
			return errors.New("the secret is too large")
		}
	}
	return validateText("namespace", c.Namespace, 1, maxKeyBytes)
}

// CmdPutSecrets applies PutSecrets.
var CmdPutSecrets = DefineCommand(23, "put_secrets", 2, func(tx *Tx, c *PutSecrets) Result {
	if r := tx.RequireNamespace(c.Namespace); r.Code != OK {
		return r
	}
	var growth int64
	for _, w := range c.Writes {
		if r := tx.CheckSealed(w.Value); r.Code != OK {
			return r
		}
		s, _ := Secrets.Get(tx, SecretKey(c.Namespace, w.Name))
		if w.Version != s.Current().Version+1 {
			return refuse(CodeExists, "secret %q was changed by another request: try again", w.Name)
		}
		restored, _ := s.Find(w.RestoredFrom)
		growth -= s.size()
		s.Namespace, s.Name, s.Readers = c.Namespace, w.Name, c.readersOf(w.Name)
		s.Versions = slices.Concat(s.Versions[max(0, len(s.Versions)+1-SecretVersionsKept):], []SecretVersion{{
			Version: w.Version, Value: w.Value, CreatedAt: tx.Now(), CreatedBy: tx.Principal(),
			RestoredFrom: w.RestoredFrom, SetAt: cmp.Or(restored.SetAt, tx.Now()), Binding: w.Binding,
		}})
		growth += s.size()
		Secrets.Put(tx, s)
	}
	if chargeSecrets(tx, c.Namespace, growth) > maxNamespaceSecretBytes && growth > 0 {
		return refuse(CodeConflict, "the secrets of namespace %q would exceed %d MiB: delete unused ones", c.Namespace, maxNamespaceSecretBytes>>20)
	}
	return Result{}
})

// DeleteSecret deletes a secret and its history.
type DeleteSecret struct {
	Namespace string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
}

// CmdDeleteSecret applies DeleteSecret.
var CmdDeleteSecret = DefineCommand(24, "delete_secret", 2, func(tx *Tx, c *DeleteSecret) Result {
	s, ok := Secrets.Get(tx, SecretKey(c.Namespace, c.Name))
	if !ok {
		return refuse(CodeNotFound, "secret %.64q does not exist in namespace %.64q", c.Name, c.Namespace)
	}
	Secrets.Delete(tx, Secrets.Key(s))
	chargeSecrets(tx, s.Namespace, -s.size())
	return Result{}
})

// RecordSecretUses adds to the use counts of the secrets that still exist.
type RecordSecretUses struct {
	Uses []SecretUse `cbor:"1,keyasint"`
}

// SecretUse counts the recent uses of one secret on one server.
type SecretUse struct {
	Key   string `cbor:"1,keyasint"`
	Count uint64 `cbor:"2,keyasint"`
}

// CmdRecordSecretUses applies RecordSecretUses.
var CmdRecordSecretUses = DefineCommand(25, "record_secret_uses", 2, func(tx *Tx, c *RecordSecretUses) Result {
	for _, use := range c.Uses {
		if s, ok := Secrets.Get(tx, use.Key); ok {
			s.addUses(use.Count, tx.Now())
			Secrets.Put(tx, s)
		}
	}
	return Result{}
})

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
