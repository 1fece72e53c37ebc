package blobs

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/share"
)

// Refs is the set of things that must not be collected. It implements fsm.Refs.
type Refs struct{ keys map[string]bool }

// NewRefs returns an empty set.
func NewRefs() *Refs { return &Refs{keys: map[string]bool{}} }

// Keys yields the set's members, as keys of fsm.Blobs or fsm.StoredFiles.
func (r *Refs) Keys() iter.Seq[string] { return maps.Keys(r.keys) }

// Blob keeps a blob.
func (r *Refs) Blob(namespace, digest string) { r.keys[namespace+"/"+digest] = true }

// Outputs keeps a task's outputs, even after the task is forgotten.
func (r *Refs) Outputs(namespace string, task fsm.TaskID) {
	r.keys[fsm.TaskFiles{Namespace: namespace, Task: task}.Key()] = true
}

func (r *Refs) anyOutputs(namespace string, sets []fsm.TaskSet) bool {
	for _, set := range sets {
		for task := range set.All() {
			if r.keys[fsm.TaskFiles{Namespace: namespace, Task: task}.Key()] {
				return true
			}
		}
	}
	return false
}

// references reads the tables before and after the tasks, so that it sees a
// reference that moves from one to the other meanwhile.
func references(state *fsm.State, now time.Time) (*Refs, error) {
	refs := NewRefs()
	tables := func() { state.View().AddRefs(refs, now.UnixNano()) }
	tables()
	defer tables()
	filter := fsm.Filter{States: []fsm.TaskState{fsm.Queued, fsm.Running}, Followers: true}
	for {
		page := state.List(filter)
		for _, task := range page {
			var spec fsm.Spec
			if err := fsm.Unmarshal(task.SpecBytes, &spec); err != nil {
				return nil, fmt.Errorf("decode the spec of task %s: %w", task.ID, err)
			}
			spec.AddRefs(refs)
			refs.Outputs(fsm.NamespaceName(task.Shape.Namespace), task.ID)
			filter.After = task.ID
		}
		if len(page) < fsm.MaxListLimit {
			return refs, nil
		}
	}
}

// cutoffs are times in Unix nanoseconds. A collection acts on what is older.
type cutoffs struct {
	release int64 // a task's outputs and logs
	delete  int64 // an unreferenced blob
	touch   int64 // a referenced blob, so that its grace period starts when it is released
	small   int64 // an unreferenced blob that is Small

	job *fsm.Job // a deleted job, whose files are released and deleted at once
}

// transferTime is how long a transfer may need a blob that nothing references yet, or any more.
const transferTime = 15 * time.Minute

func (s *Store) collectDuty() leader.Duty {
	var last time.Time
	return leader.Duty{
		Name: "collect blobs", WakeOn: func(c fsm.Change) bool { return c.Kind == fsm.ChangeTable },
		Step: func(ctx context.Context) (time.Duration, error) {
			if fsm.Blobs.Len(s.host.State) == 0 {
				return 0, nil
			}
			grace, retention := time.Duration(graceSetting.Get(s.host.State)), time.Duration(retentionSetting.Get(s.host.State))
			every := min(grace/4, 5*time.Minute)
			if wait := time.Until(last.Add(every)); wait > 0 {
				return wait, nil
			}
			last = time.Now()
			now := s.host.AgeTime().UnixNano()
			if err := s.trimHistory(ctx, "", now-int64(fsm.VolumeHistoryAge)); err != nil {
				return every, err
			}
			return every, s.collect(ctx, "", cutoffs{
				release: now - int64(retention), delete: now - int64(grace), small: now - int64(transferTime),
				touch: s.host.ClusterTime().Add(-grace / 2).UnixNano(),
			})
		},
	}
}

// Prune deletes a namespace's outputs, logs, uploads and earlier versions of volumes of a given age, unless
// something still needs them.
func (s *Store) Prune(ctx context.Context, namespace string, age time.Duration) error {
	before := s.host.Now().UnixNano()
	if age > 0 {
		if fsm.ClockOf(s.host.State).Held() {
			return pipeline.Errorf(client.CodeConflict, "the cluster's time has jumped, so nothing is deleted for its age yet: try later, or ask an admin to check 'holdfast cluster clock'")
		}
		before = s.host.AgeTime().Add(-age).UnixNano()
	}
	if err := s.trimHistory(ctx, namespace+"/", before); err != nil {
		return err
	}
	if err := s.collect(ctx, namespace+"/", cutoffs{release: before, delete: before}); err != nil {
		return err
	}
	// What was deleted may have been the last to need one of the cluster's own blobs.
	if fsm.BlobUsage(s.host.State, fsm.ClusterBlobs) > 0 {
		if err := s.collect(ctx, fsm.ClusterBlobs+"/", cutoffs{delete: before}); err != nil {
			return err
		}
	}
	return s.propose(ctx, fsm.CmdRecordPruning, fsm.Pruning{Namespace: namespace, Before: before}) // the nodes then delete their copies of output
}

// CollectExpired deletes what the next collection would of a namespace's unreferenced blobs,
// such as the versions of a deleted volume. The nodes then drop what they have unpacked from them.
func (s *Store) CollectExpired(ctx context.Context, namespace string) error {
	grace := time.Duration(graceSetting.Get(s.host.State))
	return s.collect(ctx, namespace+"/", cutoffs{delete: s.host.AgeTime().Add(-grace).UnixNano()})
}

// ReleaseJob deletes the outputs, logs and tasks of a job that was deleted,
// unless something else needs them. It outlasts ctx, because nobody can ask again for
// a job that is gone. Each of its steps has a timeout.
func (s *Store) ReleaseJob(ctx context.Context, j *fsm.Job) error {
	ctx = context.WithoutCancel(ctx)
	if err := s.releaseJobOnce(ctx, j); err != nil {
		return err
	}
	if err := s.barrier(ctx); err != nil {
		return err
	}
	// A log that the leader copied meanwhile has kept its task. A leader copies each log once.
	for f := range fsm.StoredFiles.Scan(s.host.State.View(), j.Plan.Namespace+"/", "") {
		if task, kept := s.host.State.Task(f.Task); kept && task.Shape.Step.Job == j.ID {
			return s.releaseJobOnce(ctx, j)
		}
	}
	return nil
}

func (s *Store) releaseJobOnce(ctx context.Context, j *fsm.Job) error {
	if fsm.BlobUsage(s.host.State, j.Plan.Namespace) > 0 {
		if err := s.collect(ctx, j.Plan.Namespace+"/", cutoffs{job: j}); err != nil {
			return err
		}
	}
	return s.propose(ctx, fsm.CmdForgetJobTasks, fsm.ForgetJobTasks{Job: j.ID}) // the nodes then delete their copies of output
}

// marker decides what a collection releases, and adds the blobs of the rest to refs.
type marker struct {
	cutoffs
	refs     *Refs
	freed    *Refs // the blobs of the deleted job
	storedAt int64 // when the last of them was stored
}

func (m *marker) of(job fsm.JobID) bool { return m.job != nil && m.job.ID == job }

// mark reports whether some results are released.
func (m *marker) mark(namespace string, job fsm.JobID, due bool, held func() bool, storedAt int64, digests ...string) bool {
	into, release := m.refs, (due || m.of(job)) && !held()
	if release && !m.of(job) {
		return true
	}
	if release {
		into, m.storedAt = m.freed, max(m.storedAt, storedAt)
	}
	for _, digest := range digests {
		into.Blob(namespace, digest)
	}
	return release
}

func (m *marker) markFiles(state *fsm.State, view fsm.View, prefix string) (release []string) {
	for f := range fsm.StoredFiles.Scan(view, prefix, "") {
		var job fsm.JobID
		task, kept := state.Task(f.Task)
		if kept {
			job = task.Shape.Step.Job
		}
		due := f.StoredAt < m.release
		if !kept && state.Forgotten(f.Task) {
			_, archived := fsm.FindArchived(state, f.Task) // since the view was taken
			due = due || archived == 0
		}
		if m.mark(f.Namespace, job, due, func() bool { return m.refs.keys[f.Key()] }, f.StoredAt, f.Outputs, f.Logs) {
			release = append(release, f.Key())
		}
	}
	return release
}

func (m *marker) markArchive(view fsm.View, prefix string) (release []fsm.ReleaseArchived) {
	for segment := range fsm.Segments.Scan(view, "", "") {
		if !strings.HasPrefix(segment.Namespace+"/", prefix) {
			continue
		}
		cmd := fsm.ReleaseArchived{Segment: segment.Last}
		for groups := segment.Groups; len(groups) > 0; { // those of a job are adjacent
			job, digests, tasks := groups[0].Job, []string{segment.Blob}, []fsm.TaskSet(nil)
			for ; len(groups) > 0 && groups[0].Job == job; groups = groups[1:] {
				digests, tasks = append(digests, groups[0].Blobs...), append(tasks, groups[0].Tasks)
			}
			held := func() bool { return m.refs.anyOutputs(segment.Namespace, tasks) }
			if m.mark(segment.Namespace, job, segment.FinishedAt < m.release, held, segment.StoredAt, digests...) {
				cmd.Jobs = append(cmd.Jobs, job)
			}
		}
		if len(cmd.Jobs) > 0 {
			release = append(release, cmd)
		}
	}
	return release
}

// chunkSet holds raw digests, by namespace. It may have millions.
type chunkSet map[string]map[[sha256.Size]byte]struct{}

func (set chunkSet) addParts(list fsm.Blob) {
	if set[list.Namespace] == nil {
		set[list.Namespace] = map[[sha256.Size]byte]struct{}{}
	}
	for digest := range slices.Chunk(list.Parts, sha256.Size) {
		set[list.Namespace][[sha256.Size]byte(digest)] = struct{}{}
	}
}

func (set chunkSet) has(chunk fsm.Blob) bool {
	var digest [sha256.Size]byte
	_, _ = hex.AppendDecode(digest[:0], []byte(chunk.Digest)) // the state has checked it
	_, ok := set[chunk.Namespace][digest]
	return ok
}

// concurrentCollections bounds their memory: each one reads the references of the whole state.
const concurrentCollections = 2

// collect marks and sweeps the rows with a key prefix.
func (s *Store) collect(ctx context.Context, prefix string, before cutoffs) error {
	if err := s.barrier(ctx); err != nil {
		return err
	}
	endTurn, err := s.collections.Take(ctx, share.Claim{Namespace: strings.TrimSuffix(prefix, "/")}, share.MaxWait)
	if err != nil {
		return err
	}
	defer endTurn()
	refs, err := references(s.host.State, s.host.AgeTime())
	if err != nil {
		return err
	}
	view := s.host.State.View()
	holdForReuse(view, refs, before.release)
	m := marker{cutoffs: before, refs: refs, freed: NewRefs()}
	release, archived := m.markFiles(s.host.State, view, prefix), m.markArchive(view, prefix)
	if j := before.job; j != nil {
		for _, step := range j.Plan.Steps {
			m.freed.Blob(j.Plan.Namespace, step.Lines)
			m.freed.Blob(j.Plan.Namespace, step.Keys)
			if items := step.Template().Items; items != nil {
				m.freed.Blob(j.Plan.Namespace, items.Records)
			}
		}
		freeCopies(view, j, m.freed)
		for key := range maps.Clone(m.freed.keys) {
			b, _ := fsm.Blobs.Get(view, key)
			for digest := range b.Chunks() {
				m.freed.Blob(b.Namespace, digest)
			}
		}
		// Whoever used one of them later may be uploading the same content.
		before.small = max(m.storedAt+1, j.FinishedAt, s.host.Now().Add(-transferTime).UnixNano())
	}
	// Only the versions of volumes are kept for readers, and deleting a job frees none.
	var reading map[string]bool
	if before.job == nil && fsm.Volumes.Len(view) > 0 {
		reading = s.readingAnywhere(ctx)
	}
	var touch []string
	var lists, chunks []fsm.Blob
	keep := func(b fsm.Blob) bool {
		key := b.Key()
		held := refs.keys[key]
		if held && b.UsedAt < before.touch && !b.Small {
			touch = append(touch, key)
		}
		endsEarly := b.UsedAt < before.small && (b.Small || m.freed.keys[key])
		return held || reading[key] || b.UsedAt >= before.delete && !endsEarly
	}
	listed := chunkSet{}
	for b := range fsm.Blobs.Scan(view, prefix, "") {
		switch {
		case len(b.Parts) == 0:
		case keep(b):
			listed.addParts(b)
		default:
			lists = append(lists, b)
		}
	}
	var packed []fsm.Blob
	packs := NewRefs()
	for b := range fsm.Blobs.Scan(view, prefix, "") {
		if len(b.Parts) > 0 {
			continue
		}
		switch kept := keep(b) || listed.has(b); {
		case kept && b.Pack != "":
			packs.Blob(b.Namespace, b.Pack)
		case kept:
		case b.Pack != "":
			packed = append(packed, b)
		default:
			chunks = append(chunks, b)
		}
	}
	chunks = slices.DeleteFunc(chunks, func(b fsm.Blob) bool { return packs.keys[b.Key()] })
	// In this order, an interrupted collection leaves no dangling reference.
	for batch := range slices.Chunk(release, keysPerCommand) {
		if err := s.propose(ctx, fsm.CmdSetTaskFiles, fsm.SetTaskFiles{Release: batch}); err != nil {
			return err
		}
	}
	for _, cmd := range archived {
		if err := s.propose(ctx, fsm.CmdReleaseArchived, cmd); err != nil {
			return err
		}
	}
	for batch := range slices.Chunk(slices.Concat(lists, packed, chunks), keysPerCommand) {
		var sweep fsm.SweepBlobs
		for _, b := range batch { // a blob that is used meanwhile is newer than all of them
			sweep.Delete, sweep.Before = append(sweep.Delete, b.Key()), max(sweep.Before, b.UsedAt+1)
		}
		if err := s.propose(ctx, fsm.CmdSweepBlobs, sweep); err != nil {
			return err
		}
	}
	return s.touch(ctx, touch)
}
