package partialrestore

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/security/keyring"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/storage/blobs"
)

const (
	// maxMissing keeps a response within a few megabytes.
	maxMissing = 50_000
	// sweepEvery is how often the leader looks for expired remains, while there are any remains.
	sweepEvery = 10 * time.Minute
	// commitTimeout covers the proposals of the largest restore.
	commitTimeout = 5 * time.Minute
)

// Service restores single things through a server.
type Service struct {
	host    *feature.Host
	keys    *keyring.Service
	store   *blobs.Store
	archive *archive.Archive
}

// Feature is the restore of single things.
var Feature = feature.Define(func(h *feature.Host) (*Service, error) {
	h.Lead(leader.Duty{Name: "drop abandoned restores", Step: func(ctx context.Context) (time.Duration, error) {
		if !fsm.HasUnfinishedRestores(h.State) {
			return sweepEvery, nil
		}
		return sweepEvery, h.Leader.Commit(ctx, fsm.CmdPrepareRestore, fsm.PrepareRestore{})
	}})
	return &Service{host: h, keys: keyring.Feature.Of(h), store: blobs.Feature.Of(h), archive: archive.Feature.Of(h)}, nil
})

// Request is a restore, and who asks for it.
type Request struct {
	client.PartialRestore
	Principal string
	Namespace string // of the names that give none

	workspaceOwner string // if set, replaces the owner that the plan has chosen; see RestoreWorkspace
}

func (req Request) plan(c *comparison, gone func(client.StoredChunk) bool, reserved reservation) (*plan, error) {
	p, err := newPlan(c, req.PartialRestore, req.Namespace, gone, reserved)
	if err == nil && req.workspaceOwner != "" {
		p.rows.Workspaces[0].Workspace.Owner = req.workspaceOwner
	}
	return p, err
}

func (s *Service) compare(ctx context.Context, saved *fsm.State) (*comparison, error) {
	if err := s.host.Barrier(ctx); err != nil {
		return nil, err
	}
	key, err := s.keys.Active(ctx)
	return compare(s.host.State, saved, key), err
}

// Restore adds what a request names, all or nothing. While the cluster lacks content, it only lists that.
func (s *Service) Restore(ctx context.Context, saved *fsm.State, req Request) (*client.RestoredThings, error) {
	c, err := s.compare(ctx, saved)
	if err != nil {
		return nil, err
	}
	var gone func(client.StoredChunk) bool
	p, err := req.plan(c, gone, reservation{})
	if err != nil {
		return nil, err
	}
	if err := p.checkNewIssuer(s.host.Pipeline); err != nil {
		return nil, err
	}
	if p.onlyShows() {
		out := p.result()
		out.Done = !req.DryRun
		return out, nil
	}
	absent, err := s.store.Absent(ctx, p.files.chunks)
	if err != nil {
		return nil, err
	}
	if len(absent) > 0 && req.AllowIncomplete {
		gone, absent = among(absent), nil
		p, err = req.plan(c, gone, reservation{})
		if err != nil {
			return nil, err
		}
	}
	p.rows.Requires.Blobs = p.files.keys
	if err := s.host.State.CheckRestored(&p.rows).Err(); err != nil {
		return nil, err
	}
	if err := s.prepare(ctx, req, p, absent); err != nil {
		return nil, err
	}
	if req.DryRun || len(absent) > 0 {
		out := p.result()
		out.Missing = absent[:min(len(absent), maxMissing)]
		for _, chunk := range absent {
			out.MissingBytes += chunk.Size
		}
		return out, nil
	}
	reserved, err := s.reserve(ctx, req, &p.work)
	if err != nil {
		return nil, err
	}
	checked := p.work
	p, err = req.plan(c, gone, reserved)
	if err != nil {
		return nil, err
	}
	if p.work.tasks.count > checked.tasks.count || p.work.jobs.count > checked.jobs.count {
		return nil, &refusal{detail: "a task that the restore refers to has just been deleted: try again"}
	}
	return s.commit(ctx, req, p)
}

func among(chunks []client.StoredChunk) func(client.StoredChunk) bool {
	set := map[client.StoredChunk]bool{}
	for _, c := range chunks {
		set[c] = true
	}
	return func(c client.StoredChunk) bool { return set[c] }
}

// prepare lets the plan's content be stored, and keeps what is there from being collected meanwhile.
func (s *Service) prepare(ctx context.Context, req Request, p *plan, absent []client.StoredChunk) error {
	if req.DryRun {
		return nil
	}
	if len(p.files.pending) > 0 {
		if _, err := s.host.Propose(ctx, req.Principal, fsm.CmdPrepareRestore, fsm.PrepareRestore{Namespaces: p.files.pending}); err != nil {
			return err
		}
	}
	if err := s.store.Renew(ctx, p.files.chunks); err != nil {
		return err
	}
	return s.store.MakeSpaceFor(ctx, absent)
}

func (s *Service) reserve(ctx context.Context, req Request, w *work) (reserved reservation, err error) {
	reserved.task, err = s.reserveIDs(ctx, req, false, w.tasks)
	if err != nil {
		return reserved, err
	}
	reserved.job, err = s.reserveIDs(ctx, req, true, w.jobs)
	return reserved, err
}

func (s *Service) reserveIDs(ctx context.Context, req Request, jobs bool, c counter) (first uint64, _ error) {
	if c.upTo == 0 && c.count == 0 {
		return 0, nil
	}
	result, err := s.host.Propose(ctx, req.Principal, fsm.CmdReserveIDs, fsm.ReserveIDs{Jobs: jobs, UpTo: c.upTo, Count: c.count})
	return uint64(result.First), err
}

// commit completes the plan's files, and adds its rows.
func (s *Service) commit(ctx context.Context, req Request, p *plan) (*client.RestoredThings, error) {
	for _, b := range p.files.derived {
		if err := s.derive(ctx, b); err != nil {
			return nil, err
		}
	}
	if err := s.importTasks(ctx, req, p); err != nil {
		return nil, err
	}
	p.rows.Requires.Blobs = p.files.keys
	encoded, err := fsm.Marshal(p.rows)
	if err != nil {
		return nil, err
	}
	if err := s.proposeRows(ctx, req.Principal, encoded); err != nil {
		return nil, err
	}
	out := p.result()
	out.Done = true
	return out, nil
}

// derive makes a list of its chunks, or a blob of its own of one in a pack.
func (s *Service) derive(ctx context.Context, b fsm.Blob) error {
	if b.Pack != "" {
		data, err := s.store.ReadSaved(ctx, b.Namespace, b)
		if err != nil {
			return err
		}
		return s.store.PutChunk(ctx, b.Namespace, b.Digest, data)
	}
	var chunks []blob.Chunk
	for digest := range b.Chunks() {
		chunk, err := s.store.Stat(ctx, b.Namespace, digest)
		if err != nil {
			return err
		}
		chunks = append(chunks, blob.Chunk{Digest: digest, Size: chunk.Size})
	}
	_, err := s.store.Compose(ctx, b.Namespace, chunks)
	return err
}

func (s *Service) importTasks(ctx context.Context, req Request, p *plan) error {
	for _, in := range p.work.imports {
		segments, err := s.archive.Import(ctx, *in)
		if err != nil {
			return err
		}
		p.rows.Segments = append(p.rows.Segments, segments...)
	}
	// Nothing else keeps what names the tasks of a job that finished long ago.
	names := map[fsm.JobID][]string{}
	for _, restored := range p.rows.Jobs {
		names[restored.Job.ID] = slices.DeleteFunc(namingBlobs(&restored.Job.Plan), func(digest string) bool { return digest == "" })
	}
	keys := map[fsm.TaskID]bool{}
	for segment := range fsm.Segments.Scan(s.host.State, "", "") {
		keys[segment.Last] = true
	}
	for i := range p.rows.Segments {
		segment := &p.rows.Segments[i]
		for g, group := range segment.Groups {
			segment.Groups[g].Blobs = append(group.Blobs, names[group.Job]...)
		}
		if keys[segment.Last] { // by the segment that once had the task, and still has others
			key, err := s.reserveIDs(ctx, req, false, counter{count: 1})
			if err != nil {
				return err
			}
			segment.Last = fsm.TaskID(key)
		}
	}
	return nil
}

// proposeRows outlasts its caller, so that the outcome is known and audited.
func (s *Service) proposeRows(ctx context.Context, principal string, encoded []byte) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), commitTimeout)
	defer cancel()
	part := fsm.RestorePart{Restore: rand.Text()}
	for data := range slices.Chunk(encoded, fsm.RestorePartBytes) {
		part.Data = data
		command := fsm.CmdPutRestorePart
		if isLast := (part.Number+1)*fsm.RestorePartBytes >= len(encoded); isLast {
			command = fsm.CmdAddRestored
		}
		_, err := s.host.Propose(ctx, principal, command, part)
		if err != nil && part.Number > 0 {
			_, _ = s.host.Propose(ctx, principal, fsm.CmdPrepareRestore, fsm.PrepareRestore{Abandons: part.Restore}) // or else they expire
		}
		if err != nil {
			return err
		}
		part.Number++
	}
	return nil
}
