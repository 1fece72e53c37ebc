package lazyregexp

import "testing"

func TestCompilesOnceAtFirstUse(t *testing.T) {
	digits := New(`^[0-9]{2}$`)
	if !digits.MatchString("42") || digits.MatchString("4") {
		t.Error("the pattern must match 42 but not 4")
	}
	if first := digits(); first != digits() {
		t.Error("the pattern was compiled twice")
	}
	invalid := New(`(`)
	defer func() {
		if recover() == nil {
			t.Error("an invalid pattern did not panic at its first use")
		}
	}()
	invalid()
}
