package fsm

import "cmp"

const maxHostKeys = 10_000

// HostKey pins the SSH key of a host, or the CA that certifies it.
type HostKey struct {
	Host     string `cbor:"1,keyasint"`
	Key      string `cbor:"2,keyasint"`
	CA       bool   `cbor:"3,keyasint,omitempty"`
	PinnedAt int64  `cbor:"4,keyasint,omitempty"`
	PinnedBy string `cbor:"5,keyasint,omitempty"`
}

// HostKeys holds one pin per host.
var HostKeys = DefineTable(Table[HostKey]{
	Name: "host_keys", Section: 115, Level: 2, Key: func(k HostKey) string { return k.Host },
})

func (k *HostKey) validate() error {
	return cmp.Or(validateText("host", k.Host, 1, 300), validateText("key", k.Key, 1, 4096))
}

// CmdPinHostKey stores a HostKey. It never replaces one.
var CmdPinHostKey = DefineCommand(115, "pin_host_key", 2, func(tx *Tx, k *HostKey) Result {
	switch old, ok := HostKeys.Get(tx, k.Host); {
	case ok && (old.Key != k.Key || old.CA != k.CA):
		return refuse(CodeConflict, "host %q is pinned to another key: forget that one first", k.Host)
	case ok:
	case HostKeys.Len(tx) >= maxHostKeys:
		return refuse(CodeConflict, "too many pinned host keys (max %d): forget unused ones", maxHostKeys)
	default:
		k.PinnedAt = tx.Now()
		HostKeys.Put(tx, *k)
	}
	return Result{}
})

// ForgetHostKey is the body of CmdForgetHostKey.
type ForgetHostKey struct {
	Host string `cbor:"1,keyasint"`
}

// CmdForgetHostKey deletes a pin.
var CmdForgetHostKey = DefineCommand(116, "forget_host_key", 2, func(tx *Tx, c *ForgetHostKey) Result {
	if !HostKeys.Delete(tx, c.Host) {
		return refuse(CodeNotFound, "no key is pinned for host %q", c.Host)
	}
	return Result{}
})
