package fsm

import (
	"bytes"
	"crypto/sha256"
	"iter"
)

// Sealed is a value encrypted by the keyring. The zero Sealed is no value.
type Sealed struct {
	KeyID string `cbor:"1,keyasint,omitempty"`
	Data  []byte `cbor:"2,keyasint,omitempty"` // nonce, ciphertext and tag
	// AAD is the additional data, kept for re-encryption only. A reader supplies
	// the additional data that it expects, so a moved ciphertext does not open.
	AAD []byte `cbor:"3,keyasint,omitempty"`
}

// SealedRow identifies a row that holds a ciphertext.
type SealedRow struct {
	Section uint8  `cbor:"1,keyasint"`
	Key     []byte `cbor:"2,keyasint"`
}

type sealedTable struct {
	fields  func(row any) []*Sealed
	replace func(*Tx, *Resealed) error
}

var sealedTables [256]*sealedTable // by section

// DefineSealed registers, during package initialization, a table's ciphertexts
// for re-encryption, and returns the table. fields returns pointers to all of
// them in a row. The key of an unregistered ciphertext is eventually dropped.
func DefineSealed[Row any](t *Table[Row], fields func(*Row) []*Sealed) *Table[Row] {
	sealedTables[t.Section] = &sealedTable{
		fields: func(v any) []*Sealed {
			row := v.(Row)
			return fields(&row)
		},
		replace: func(tx *Tx, item *Resealed) error {
			shared, ok := t.Get(tx, string(item.Row.Key))
			if !ok {
				return nil
			}
			var row Row // a deep copy, because fields may point into shared slices
			encoded, err := encMode.Marshal(shared)
			if err == nil {
				err = rowMode.Unmarshal(encoded, &row)
			}
			if err != nil {
				return err
			}
			for _, s := range fields(&row) {
				if s != nil && bytes.Equal(s.AAD, item.New.AAD) && sha256.Sum256(s.Data) == item.OldHash {
					*s = item.New
					t.Put(tx, row)
				}
			}
			return nil
		},
	}
	return t
}

// Ciphertexts yields every registered ciphertext.
func Ciphertexts(r Reader) iter.Seq2[SealedRow, Sealed] {
	view := r.View()
	return func(yield func(SealedRow, Sealed) bool) {
		for s, table := range sealedTables {
			if table == nil {
				continue
			}
			for key, row := range view.rows(uint8(s)) {
				for _, field := range table.fields(row) {
					if field != nil && field.KeyID != "" && !yield(SealedRow{uint8(s), []byte(key)}, *field) {
						return
					}
				}
			}
		}
	}
}

// CiphertextsByKey counts the stored ciphertexts of each key ID.
func CiphertextsByKey(r Reader) map[string]int {
	counts := map[string]int{}
	for _, s := range Ciphertexts(r) {
		counts[s.KeyID]++
	}
	return counts
}

// CheckSealed refuses a ciphertext whose key is not in the keyring.
func (m *machine) CheckSealed(s Sealed) Result {
	if _, ok := Keyring.Get(m, s.KeyID); !ok {
		return refuse(CodeConflict, "the encryption key is no longer in the keyring: try again")
	}
	return Result{}
}

// Reseal replaces ciphertexts, skipping those that have changed meanwhile.
type Reseal struct {
	Items []Resealed `cbor:"1,keyasint"`
}

// Resealed is one re-encrypted value.
type Resealed struct {
	Row     SealedRow `cbor:"1,keyasint"`
	OldHash [32]byte  `cbor:"2,keyasint"` // SHA-256 of the Data to replace
	New     Sealed    `cbor:"3,keyasint"`
}

// CmdReseal applies Reseal.
var CmdReseal = DefineCommand(22, "reseal", 2, func(tx *Tx, c *Reseal) Result {
	for _, item := range c.Items {
		table := sealedTables[item.Row.Section]
		if table == nil {
			return refuse(CodeInvalid, "section %d holds no ciphertexts", item.Row.Section)
		}
		if r := tx.CheckSealed(item.New); r.Code != OK {
			return r
		}
		if err := table.replace(tx, &item); err != nil {
			return refuse(CodeInvalid, "re-encrypt a row of section %d: %v", item.Row.Section, err)
		}
	}
	return Result{}
})
