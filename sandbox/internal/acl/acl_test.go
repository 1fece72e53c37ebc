package acl

import (
	"bytes"
	"testing"
)

func TestToHost(t *testing.T) {
	list := func(user, group byte) []byte {
		return []byte{2, 0, 0, 0, 1, 0, 6, 0, 255, 255, 255, 255, tagUser, 0, 4, 0, user, 0, 0, 0, tagGroup, 0, 4, 0, group, 0, 0, 0}
	}
	const users, groups = "0 50 1\n10 100 5\n", "10 200 5\n"
	value := list(14, 10)
	if err := ToHost(value, users, groups); err != nil || !bytes.Equal(value, list(104, 200)) {
		t.Errorf("got %v, %v", value, err)
	}
	for _, unmapped := range [][]byte{list(15, 10), list(9, 10), list(10, 0)} {
		if ToHost(unmapped, users, groups) == nil {
			t.Errorf("%v was accepted", unmapped)
		}
	}
}

func FuzzToHost(f *testing.F) {
	f.Add([]byte{2, 0, 0, 0, tagUser, 0, 4, 0, 7, 0, 0, 0, tagGroup})
	f.Fuzz(func(t *testing.T, value []byte) {
		const same = "0 0 4294967295\n"
		mapped := bytes.Clone(value)
		if err := ToHost(mapped, same, same); err == nil && !bytes.Equal(mapped, value) {
			t.Errorf("the identity map made %v of %v", mapped, value)
		}
	})
}
