package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDamagedStateOrIndexIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(state, index, otherState string)
		says   string
	}{
		"cut state":       {func(state, _, _ string) { rot(state) }, "the state"},
		"deleted state":   {func(state, _, _ string) { must(0, os.Remove(state)) }, "the state"},
		"another's state": {func(state, _, other string) { must(0, os.WriteFile(state, must(os.ReadFile(other)), 0o600)) }, "another backup"},
		"cut index":       {func(_, index, _ string) { rot(index) }, "the index"},
	} {
		t.Run(name, func(t *testing.T) {
			dir, source := t.TempDir(), &cluster{listed: []string{"one"}}
			old := create(t, dir, source, Options{}).Name
			source.listed = append(source.listed, "two")
			second := create(t, dir, source, Options{Recheck: true})
			if len(second.Damaged) > 0 {
				t.Fatalf("before the damage: %+v", second.Damaged)
			}
			c.damage(filepath.Join(dir, stateFile(old)), filepath.Join(dir, indexFile(old)), filepath.Join(dir, stateFile(second.Name)))

			all := must(must(Open(t.Context(), Directory(dir, nil), testKey)).InspectAll(t.Context()))
			if len(all) != 2 || all[0].Name != old || !strings.Contains(all[0].Damage, c.says) || all[1].Damage != "" || all[1].Chunks != 2 {
				t.Errorf("the list: %+v", all)
			}
			if found := create(t, dir, source, Options{Recheck: true}).Damaged; len(found) != 1 || found[0].Name != old {
				t.Errorf("a recheck finds %+v", found)
			}
		})
	}
}
