package fsm

import (
	"crypto/sha256"
	"fmt"
	"testing"
)

func (r *rig) rotateKey(id string) {
	r.ok(CmdRotateKey, RotateKey{ID: id, DataKey: make([]byte, KeyBytes), SigningSeed: make([]byte, KeyBytes)})
}

func putSecret(name string, version uint32, keyID, data string) PutSecrets {
	return PutSecrets{Namespace: "default", Writes: []SecretWrite{{Name: name, Version: version, Value: Sealed{KeyID: keyID, Data: []byte(data)}}}}
}

func TestKeyIsDroppedOnlyWhenUnused(t *testing.T) {
	r := newLatestRig(t, Limits{})
	drop := func(id, when string, want Code) {
		t.Helper()
		if got := r.do(CmdDropKey, DropKey{id}); got.Code != want {
			t.Fatalf("drop %s: %+v, want %v", when, got, want)
		}
	}
	reseal := func(old string) {
		row := SealedRow{Secrets.Section, []byte("default/x")}
		r.ok(CmdReseal, Reseal{[]Resealed{{row, sha256.Sum256([]byte(old)), Sealed{KeyID: "c", Data: []byte("new")}}}})
	}
	r.rotateKey("a")
	r.ok(CmdPutSecrets, putSecret("x", 1, "a", "old"))
	r.rotateKey("b")
	r.rotateKey("c")
	drop("b", "within the grace period", CodeConflict)
	r.now += int64(KeyGrace)
	drop("b", "after the grace period", OK)
	drop("c", "the active key", CodeConflict)
	reseal("a value that has since been replaced")
	drop("a", "with a ciphertext left", CodeConflict)
	before := r.s.View()
	reseal("old")
	drop("a", "after re-encryption", OK)
	if CiphertextsByKey(before)["a"] != 1 {
		t.Error("re-encryption changed a row that readers share")
	}
	if got := r.do(CmdPutSecrets, putSecret("y", 1, "a", "late")); got.Code != CodeConflict {
		t.Errorf("write under a dropped key: %+v", got)
	}
}

func TestRestoreMergesKeyrings(t *testing.T) {
	source, target := newLatestRig(t, Limits{}), newLatestRig(t, Limits{})
	source.rotateKey("theirs")
	source.ok(CmdPutSecrets, putSecret("x", 1, "theirs", "data"))
	target.rotateKey("ours")
	for range 2 {
		if err := target.restoreBackupOf(source); err != nil {
			t.Fatal(err)
		}
	}
	keys := KeysByVersion(target.s)
	if len(keys) != 2 || keys[0].RetiredAt != 0 || keys[1].ID != "theirs" || keys[1].Version != 2 || keys[1].RetiredAt == 0 || keys[1].SigningSeed != nil {
		t.Errorf("keys: %+v", keys)
	}
	target.ok(CmdDeleteSecret, DeleteSecret{"default", "x"})
	if left := secretTotals.List(target.s, ""); len(left) != 0 {
		t.Errorf("bytes still charged: %+v", left)
	}
}

func TestStoredSecretsAreBounded(t *testing.T) {
	r := newLatestRig(t, Limits{})
	r.rotateKey("k")
	for v := range uint32(SecretVersionsKept + 2) {
		r.ok(CmdPutSecrets, putSecret("x", v+1, "k", fmt.Sprintf("%02d", v)))
	}
	s, _ := Secrets.Get(r.s, "default/x")
	if len(s.Versions) != SecretVersionsKept || s.Versions[0].Version != 3 {
		t.Errorf("history: %+v", s.Versions)
	}
	chargeSecrets(r.s.m, "default", maxNamespaceSecretBytes-s.size())
	if got := r.do(CmdPutSecrets, putSecret("y", 1, "k", "v")); got.Code != CodeConflict || Secrets.Len(r.s) != 1 {
		t.Errorf("write to a full namespace: %+v", got)
	}

	r.now += second
	rollback := putSecret("x", s.Current().Version+1, "k", "02")
	rollback.Writes[0].RestoredFrom = 3
	r.ok(CmdPutSecrets, rollback) // it takes no more space
	if after, _ := Secrets.Get(r.s, "default/x"); after.Current().SetAt != s.Versions[0].SetAt {
		t.Error("a rollback reset the value's age")
	}
}
