package heap

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

type heapThing struct{ v, pos int }

func (a *heapThing) Less(b *heapThing) bool { return a.v < b.v }
func (a *heapThing) SetPos(p int)           { a.pos = p }

func TestHeap(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		var h Min[*heapThing]
		var all []*heapThing
		fresh := 0
		value := func() int { fresh++; return rapid.IntRange(0, 100).Draw(rt, "v")*1000 + fresh }
		rt.Repeat(map[string]func(*rapid.T){
			"push": func(*rapid.T) {
				x := &heapThing{v: value()}
				all = append(all, x)
				h.Push(x)
			},
			"remove": func(*rapid.T) {
				if len(all) == 0 {
					rt.Skip()
				}
				i := rapid.IntRange(0, len(all)-1).Draw(rt, "i")
				h.Remove(all[i].pos)
				if all[i].pos != 0 {
					rt.Fatal("a removed item knows a position")
				}
				all = slices.Delete(all, i, i+1)
			},
			"fix": func(*rapid.T) {
				if len(all) == 0 {
					rt.Skip()
				}
				x := all[rapid.IntRange(0, len(all)-1).Draw(rt, "i")]
				x.v = value()
				h.Fix(x.pos)
			},
			"": func(*rapid.T) {
				var want, got []int
				for i, x := range h.Items {
					if x.pos != i+1 {
						rt.Fatalf("item %d knows position %d", i+1, x.pos)
					}
				}
				for _, x := range all {
					want = append(want, x.v)
				}
				slices.Sort(want)
				k := min(len(want), 5)
				h.Ascend(func(x *heapThing) bool {
					got = append(got, x.v)
					return len(got) < k
				})
				if !slices.Equal(got, want[:min(k, len(got))]) || len(got) < k {
					rt.Fatalf("least %v of %v", got, want)
				}
			},
		})
	})
}
