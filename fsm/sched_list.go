package fsm

import (
	"cmp"
	"strings"

	"holdfast/fsm/internal/wire"
)

// Filter selects tasks. Zero fields select all, with a gang as one.
type Filter struct {
	States []TaskState // any of them
	Labels []Label     // all of them
	Owner  string
	Name   string // Spec.Name
	After  TaskID // only tasks beyond this one, in the order of listing
	Limit  int    // at most so many; 0 or more than MaxListLimit = MaxListLimit
	Newest bool   // newest first, else oldest first

	Namespace string // a name, with "default" spelled out
	Search    string // part of Spec.Name, in any case

	// AllOfJobs exempts the tasks of jobs from Search, for a caller that searches their keys too.
	AllOfJobs bool
	// ByCommand applies States to a task's TaskCommand, if it has one, and leaves out the later tasks of its workspace.
	ByCommand bool
	// Followers also selects the members of gangs other than 0.
	Followers bool
}

// MaxListLimit bounds one List.
const MaxListLimit = 10_000

// listChunk is how many pages of the task table are searched under one hold
// of the lock: 16,384 tasks are about half a millisecond.
const listChunk = 16384 / pageSize

// List returns the tasks that the filter selects, by ID. Each task is as it
// was at one moment during the call; a list that searches many tasks lets
// batches be applied in between.
func (s *State) List(f Filter) []*TaskView {
	if f.Limit <= 0 || f.Limit > MaxListLimit {
		f.Limit = MaxListLimit
	}
	from := f.After + 1
	if f.Newest {
		from = f.After - 1
		if f.After == 0 {
			from = maxTaskID
		}
	}
	var views []*TaskView
	for from != 0 && len(views) < f.Limit {
		views, from = s.listChunk(&f, from, views)
	}
	return views
}

// listChunk searches some pages, and returns where to go on, 0 at the end.
func (s *State) listChunk(f *Filter, from TaskID, views []*TaskView) ([]*TaskView, TaskID) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	walk := s.m.tasks.ascend
	if f.Newest {
		walk = s.m.tasks.descend
	}
	from = walk(from, listChunk, func(t *task) bool {
		if f.matches(s.m, t) {
			views = append(views, s.m.viewWithClaim(t))
		}
		return len(views) < f.Limit
	})
	return views, from
}

func (f *Filter) matches(m *machine, t *task) bool {
	if f.Owner != "" && t.owner.name != f.Owner || f.Namespace != "" && NamespaceName(t.shape.Namespace) != f.Namespace {
		return false
	}
	if t.shape.Gang.Follows() && !f.Followers {
		return false
	}
	state := t.shownState()
	if f.ByCommand {
		command, _ := m.commandOf(t)
		if command.First != 0 {
			return false
		}
		state = cmp.Or(command.State, state)
	}
	if len(f.States) > 0 {
		found := false
		for _, s := range f.States {
			found = found || s == state
		}
		if !found {
			return false
		}
	}
	for _, want := range f.Labels {
		found := false
		for _, l := range t.shape.Labels {
			found = found || l == want
		}
		if !found {
			return false
		}
	}
	searched := f.Search != "" && (!f.AllOfJobs || t.shape.Step.Job == 0)
	return (f.Name == "" || specName(t.spec) == f.Name) && (!searched || NameContains(specName(t.spec), f.Search))
}

// Name returns the task's Spec.Name.
func (v *TaskView) Name() string { return specName(v.SpecBytes) }

// Element returns the task's Spec.Element. It is not ok outside a job.
func (v *TaskView) Element() (e JobElement, ok bool) {
	err := Unmarshal(specField(v.SpecBytes, specKeyElement), &e)
	return e, err == nil
}

// NameContains reports whether part is in name, ignoring case.
func NameContains(name, part string) bool {
	return strings.Contains(strings.ToLower(name), strings.ToLower(part))
}

// specName reads Spec.Name, the first field of a canonical encoding, without
// decoding the rest.
func specName(spec []byte) string {
	w := wire.NewReader(spec)
	f := w.Fields()
	if !f.Next(&w) || f.Key != 1 {
		return ""
	}
	return string(w.Text(len(spec)))
}

// Task returns one task.
func (s *State) Task(id TaskID) (*TaskView, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.m.tasks.get(id)
	if t == nil {
		return nil, false
	}
	v := s.m.viewWithClaim(t)
	if t.mayHavePast() {
		v.Past = PastAttempts(s.m, id)
	}
	return v, true
}

// FilesOf returns the files of a task's latest attempt. They can outlive the task.
func (s *State) FilesOf(namespace string, id TaskID) (TaskFiles, bool) {
	f, ok := StoredFiles.Get(s, TaskFiles{Namespace: namespace, Task: id}.Key())
	if t, kept := s.Task(id); !ok || kept && t.Attempt != f.Attempt {
		return TaskFiles{}, false
	}
	return f, true
}
