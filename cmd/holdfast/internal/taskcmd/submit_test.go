package taskcmd

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"holdfast/client"
)

func TestInOrder(t *testing.T) {
	var got []int
	o := &inOrder{print: func(s *client.StreamAnswer) error { got = append(got, s.Line); return nil }}
	for _, n := range []int{3, 1, 2, 5, 4} {
		if err := o.add(&client.StreamAnswer{Line: n}); err != nil {
			t.Fatal(err)
		}
	}
	if d := cmp.Diff(got, []int{1, 2, 3, 4, 5}); d != "" || len(o.waiting) != 0 {
		t.Error(d)
	}
}
