package fsm

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"holdfast/chaos/suite"
)

// The table finds what is there, in order, whatever is removed.
func TestTaskTable(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	rapid.Check(t, func(rt *rapid.T) {
		var tbl taskTable
		var ids []TaskID
		last := TaskID(rapid.IntRange(0, 1000).Draw(rt, "start"))
		rt.Repeat(map[string]func(*rapid.T){
			"put": func(*rapid.T) {
				for range rapid.IntRange(1, 400).Draw(rt, "n") {
					last += TaskID(rapid.SampledFrom([]int{1, 1, 1, 1, 500}).Draw(rt, "gap"))
					tbl.put(&task{id: last})
					ids = append(ids, last)
				}
			},
			"remove": func(*rapid.T) {
				if len(ids) == 0 {
					rt.Skip()
				}
				from := rapid.IntRange(0, len(ids)-1).Draw(rt, "from")
				to := min(len(ids), from+rapid.IntRange(1, 600).Draw(rt, "n"))
				for _, id := range ids[from:to] {
					tbl.remove(tbl.get(id))
				}
				ids = slices.Delete(ids, from, to)
			},
			"": func(*rapid.T) {
				var up, down []TaskID
				tbl.ascend(0, len(tbl.pages), func(x *task) bool { up = append(up, x.id); return true })
				tbl.descend(maxTaskID, len(tbl.pages), func(x *task) bool { down = append(down, x.id); return true })
				slices.Reverse(down)
				if !slices.Equal(up, ids) || !slices.Equal(down, ids) || tbl.n != len(ids) {
					rt.Fatalf("%d up, %d down, want %d", len(up), len(down), len(ids))
				}
				for i, id := range ids {
					if tbl.get(id) == nil || tbl.get(id).id != id {
						rt.Fatalf("%s is not found", id)
					}
					if i > 0 && id > ids[i-1]+1 && tbl.get(id-1) != nil {
						rt.Fatalf("%s is found", id-1)
					}
				}
			},
		})
	})
}
