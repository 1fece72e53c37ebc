package manager

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

// This file chooses among the tasks of several earlier jobs. Each element gets that of the first job
// which did the same work, and computed it from the very tasks that were chosen for its needs.

const needRunsAgain = "something that it needs runs again, or has done so"

// search compares a plan with earlier jobs.
type search struct {
	*Manager
	view    fsm.View
	caller  *pipeline.Caller
	plan    *fsm.JobPlan
	job     fsm.JobID // that has the plan, or 0 at its submission
	sources []*comparison
	chosen  [][]fsm.TaskID // by step and position; see tasksOf

	readable     map[string]bool // by the owner of a task
	runBytesLeft int

	pairings  fsm.Pairings // of plan
	content   *contentReader
	jobHashes map[fsm.JobID]string
	hints     []stepHints              // by step
	programs  map[string]*nodePrograms // by programs.Key
}

func (m *Manager) newSearch(view fsm.View, c *pipeline.Caller, plan *fsm.JobPlan, job fsm.JobID) *search {
	s := &search{
		Manager: m, view: view, caller: c, plan: plan, job: job, chosen: make([][]fsm.TaskID, len(plan.Steps)),
		readable: map[string]bool{}, runBytesLeft: fsm.MaxReuseRuns * fsm.ReuseRunBytes,
		content:   &contentReader{Manager: m, namespace: plan.Namespace, trees: map[[2]string]bool{}},
		jobHashes: map[fsm.JobID]string{}, hints: make([]stepHints, len(plan.Steps)), programs: map[string]*nodePrograms{},
	}
	s.pairings, _ = plan.Pairings() // they have just been made
	return s
}

// add ignores a job that is searched already, or would be one too many.
func (s *search) add(earlier *fsm.Job) {
	if len(s.sources) == fsm.MaxSearchedJobs || slices.ContainsFunc(s.sources, func(c *comparison) bool { return c.earlier.ID == earlier.ID }) {
		return
	}
	s.sources = append(s.sources, &comparison{search: s, earlier: earlier, offers: make([]fsm.StepReuse, len(s.plan.Steps))})
}

// addReadable skips the jobs that are gone, or that the caller may not read.
func (s *search) addReadable(ids []fsm.JobID) {
	for _, id := range ids {
		earlier, _ := fsm.Jobs.Get(s.view, id.Key())
		if earlier.Plan.Namespace == s.plan.Namespace && s.mayRead(earlier.Owner) {
			s.add(&earlier)
		}
	}
}

func (s *search) mayRead(owner string) bool {
	if _, known := s.readable[owner]; !known {
		s.readable[owner] = s.checkResults(s.caller, s.plan.Namespace, owner) == nil
	}
	return s.readable[owner]
}

// addNamed adds the jobs of a client.JobSpec's Reuse, and then those that they have searched, newest first.
func (s *search) addNamed(names, at string) error {
	var behind []fsm.JobID
	for name := range strings.SplitSeq(names, ",") {
		if name == client.ReuseAll {
			s.addReadable(s.namesakes())
			continue
		}
		id, err := fsm.ParseJobID(name)
		if err != nil {
			return problem.InvalidAt(at, "%s", err)
		}
		earlier, _ := fsm.Jobs.Get(s.view, id.Key())
		if earlier.Plan.Namespace != s.plan.Namespace {
			return problem.InvalidAt(at, "job %s does not exist in namespace %q, or is no longer retained", id, s.plan.Namespace)
		}
		if !s.mayRead(earlier.Owner) {
			return problem.New(client.CodeForbidden, "you may not read the tasks, logs or outputs of job %s, so you cannot reuse it: submit without reuse", id)
		}
		s.add(&earlier)
		behind = append(behind, s.searchedBy(&earlier)...)
	}
	slices.SortFunc(behind, func(a, b fsm.JobID) int { return cmp.Compare(b, a) })
	s.addReadable(slices.Compact(behind))
	return nil
}

// searchedBy returns the jobs that one has searched. A job from before fsm.ReuseSearchLevel knows only the first.
func (s *search) searchedBy(j *fsm.Job) (ids []fsm.JobID) {
	for len(j.Searched) == 0 && j.ReusedFrom != 0 && len(ids) < fsm.MaxSearchedJobs {
		ids = append(ids, j.ReusedFrom)
		earlier, _ := fsm.Jobs.Get(s.view, j.ReusedFrom.Key())
		j = &earlier
	}
	return append(ids, j.Searched...)
}

// namesakes returns the caller's jobs of the plan's name, newest first.
func (s *search) namesakes() (ids []fsm.JobID) {
	for j := range fsm.Jobs.Scan(s.view, "", "") {
		if j.Owner == s.caller.Principal && j.Plan.Namespace == s.plan.Namespace && j.Plan.Name == s.plan.Name {
			ids = append(ids, j.ID)
		}
		if len(ids) == fsm.MaxSearchedJobs {
			break
		}
	}
	return ids
}

// tasksOf returns the successful task that each element of a step has or is to reuse, or 0.
func (s *search) tasksOf(step int) []fsm.TaskID {
	if s.chosen[step] != nil {
		return s.chosen[step]
	}
	s.chosen[step] = make([]fsm.TaskID, s.plan.Steps[step].Size())
	for position, t := range fsm.JobTasks(s.view, fsm.StepRef{Job: s.job, Step: step}, 0) {
		if t.End == fsm.Succeeded && position < len(s.chosen[step]) {
			s.chosen[step][position] = t.ID
		}
	}
	return s.chosen[step]
}

// compareAll returns Reuse.changes. It compares each step after those that it needs.
func (s *search) compareAll(ctx context.Context, spec *client.JobSpec) (changes [][]string, err error) {
	changes = make([][]string, len(s.plan.Steps))
	visited := make([]bool, len(s.plan.Steps))
	var visit func(i int)
	visit = func(i int) {
		step := &s.plan.Steps[i]
		if visited[i] {
			return
		}
		visited[i] = true
		for _, n := range s.needsBehind(i) {
			visit(n.Step)
		}
		if step.Unfilled() {
			changes[i] = slices.Repeat([]string{"its reuse is decided once the items before it are known"}, step.Size())
		} else if err == nil {
			changes[i], err = s.compareStep(ctx, i, spec.Steps[i].Reusable)
		}
	}
	for i := range s.plan.Steps {
		visit(i)
	}
	return changes, err
}

// needsBehind returns the steps from whose results a step's tasks are computed, also by way of its services.
func (s *search) needsBehind(step int) (needs []fsm.Need) {
	for _, i := range append(s.plan.ServicesOf(step), step) {
		for _, n := range s.plan.Steps[i].Needs {
			if n.IsStep() && !n.List {
				needs = append(needs, n)
			}
		}
	}
	return needs
}

// compareStep returns, for each element that no job has a task for, why the first has none.
func (s *search) compareStep(ctx context.Context, i int, reusable *bool) (changes []string, _ error) {
	chosen := s.tasksOf(i)
	for _, c := range s.sources {
		if !slices.Contains(chosen, 0) {
			break
		}
		offer, why, err := c.step(ctx, i, reusable)
		if err != nil {
			return nil, fmt.Errorf("compare step %s with job %s: %w", s.plan.Steps[i].Name, c.earlier.ID, err)
		}
		if len(offer.Runs)+offer.PackedRuns > 0 {
			c.offers[i], c.hasOffers = offer, true
		}
		if changes == nil {
			changes = why
		}
	}
	for position, id := range chosen {
		if id != 0 {
			changes[position] = ""
		}
	}
	return changes, nil
}

// offer is for a search that has a source.
func (s *search) offer() (offer *fsm.Reuse) {
	for _, c := range s.sources {
		own := fsm.FurtherReuse{From: c.earlier.ID, Newest: fsm.NewestTask(s.view, c.earlier.ID), Steps: c.offers}
		if offer == nil {
			offer = &fsm.Reuse{From: own.From, Newest: own.Newest, Steps: own.Steps}
		} else if c.hasOffers {
			offer.Further = append(offer.Further, own)
		}
	}
	return offer
}

// earlierStep returns where the earlier job has a step's tasks.
func (c *comparison) earlierStep(step int) fsm.StepRef {
	ref := fsm.StepRef{Job: c.earlier.ID, Step: step}
	if late := c.earlier.Plan.Steps[step].Late; c.isFormer() && late != nil && late.Former != nil {
		return fsm.FormerStep(ref)
	}
	return ref
}

// isFormer reports whether the earlier job is the plan's own, as it was before a retry.
func (c *comparison) isFormer() bool { return c.earlier.ID == c.job }

// lineage returns a function that reports whether a task at an earlier position was computed from the
// tasks that an element needs now. The steps' dependencies must be equal.
func (c *comparison) lineage(i, from int) func(position, at int, id fsm.TaskID) bool {
	if c.job == 0 && len(c.sources) == 1 { // all tasks are of one job, so the state machine's rule for stale ones decides
		return func(int, int, fsm.TaskID) bool { return true }
	}
	var newestByNeed []func(position, at int) fsm.TaskID
	for _, n := range c.needsBehind(i) {
		newestByNeed = append(newestByNeed, c.newestShared(i, from, n))
	}
	return func(position, at int, id fsm.TaskID) bool {
		return !slices.ContainsFunc(newestByNeed, func(newest func(int, int) fsm.TaskID) bool { return newest(position, at) > id })
	}
}

// notShared is later than every task.
const notShared = ^fsm.TaskID(0)

// newestShared returns a function that gives the newest of the tasks that an element has by one
// need, or notShared unless the earlier element had just those.
func (c *comparison) newestShared(i, from int, n fsm.Need) func(position, at int) fsm.TaskID {
	before := n
	before.Step = stepOfJob(c.earlier, c.plan.Steps[n.Step].Name)
	if before.Step < 0 {
		return func(int, int) fsm.TaskID { return notShared }
	}
	now, ref := c.tasksOf(n.Step), c.earlierStep(before.Step)
	newest := func(count, earlierCount int, positions func(k int) (position, at int)) (id fsm.TaskID) {
		if count != earlierCount {
			return notShared
		}
		for k := range count {
			position, at := positions(k)
			if now[position] == 0 || now[position] != fsm.FindJobTask(c.view, ref, at).ID {
				return notShared
			}
			id = max(id, now[position])
		}
		return id
	}
	if !n.Each {
		all := newest(len(now), c.earlier.Plan.Steps[before.Step].Size(), func(k int) (int, int) { return k, k })
		return func(int, int) fsm.TaskID { return all }
	}
	pairing, earlierPairing := c.pairings.Of(i, n), c.earlier.Pairings.Of(from, before)
	known := map[[2]int32]fsm.TaskID{} // by the first partners; two large steps may form one group
	return func(position, at int) fsm.TaskID {
		ours, theirs := pairing.Partners(position), earlierPairing.Partners(at)
		compare := func() fsm.TaskID {
			return newest(len(ours), len(theirs), func(k int) (int, int) { return int(ours[k]), int(theirs[k]) })
		}
		if len(ours) < 2 || len(theirs) < 2 {
			return compare()
		}
		group := [2]int32{ours[0], theirs[0]}
		if known[group] == 0 {
			known[group] = compare()
		}
		return known[group]
	}
}
