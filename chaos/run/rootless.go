package run

import (
	"fmt"
	"os"
	"path/filepath"

	"holdfast/chaos/scenario"
)

// without leaves out what cannot be done without root. Nodes run no tasks then, so
// the load has none that would.
func (r *runner) without() {
	not := r.scn.Only(scenario.Step.Rootless, r.opt.Seed)
	r.tap.Count(func(t *scenario.Tally) { t.NotExercised = not })
	r.scn.Workload.Tasks = map[string]int{"cheap": 1}
	r.tell("note", "", "not root: nodes run no tasks%s", listed("; not exercised: ", not))
}

func listed(title string, names []string) string {
	if len(names) == 0 {
		return ""
	}
	return title + fmt.Sprint(names)
}

// openFolder makes a run's folder. The tasks, if there are any, are another user
// and must be able to walk to the ledger in it.
func openFolder(dir string, tasks bool) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return fmt.Errorf("make the run's directory: %w", err)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make the run's directory: %w", err)
	}
	for at := dir; tasks; at = filepath.Dir(at) {
		st, err := os.Stat(at)
		if err != nil {
			return fmt.Errorf("make the run's directory: %w", err)
		}
		if st.Mode().Perm()&0o001 == 0 {
			return fmt.Errorf("the run's directory %s: tasks of another user cannot walk through %s; choose --out elsewhere, or chmod o+x", dir, at)
		}
		if at == filepath.Dir(at) {
			return nil
		}
	}
	return nil
}
