package taskspec

import (
	"slices"
	"sync"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

// emptyTarBytes is the size of a version without files, which equals any other empty archive.
const emptyTarBytes = 1024

// readSave is the action that reading a workspace's files needs.
const readSave = "read-workspace-file"

// DigestGuard keeps a caller who names a blob by its digest from getting a volume's files.
// It records the use of somebody else's volume or save.
type DigestGuard struct {
	state   fsm.View
	prefix  string // of the namespace's keys
	pipe    *pipeline.Pipeline
	caller  *pipeline.Caller
	volumes map[string][]*fsm.Volume // by the digests of their versions

	saves      func() map[string][]pipeline.Resource // by digest
	saveAction string
}

// GuardDigests returns the guard for one request.
func GuardDigests(state fsm.Reader, pipe *pipeline.Pipeline, c *pipeline.Caller) DigestGuard {
	prefix := fsm.NamespaceName(c.Namespace) + "/"
	view := state.View()
	g := DigestGuard{state: view, prefix: prefix, pipe: pipe, caller: c, volumes: map[string][]*fsm.Volume{}, saveAction: readSave}
	g.saves = sync.OnceValue(func() map[string][]pipeline.Resource { return savesByDigest(view, prefix) })
	for v := range fsm.Volumes.Scan(g.state, prefix, "") {
		for _, digest := range v.Blobs() {
			g.volumes[digest] = append(g.volumes[digest], &v)
		}
	}
	for _, pin := range append(fsm.VolumePins.List(g.state, prefix), fsm.MemoryVolumes.List(g.state, prefix)...) {
		for _, version := range pin.Versions {
			if v, r := version.Ref.Find(g.state); r.Code == fsm.OK && g.volumes[version.Blob] == nil {
				g.volumes[version.Blob] = []*fsm.Volume{&v}
			}
		}
	}
	return g
}

// For names the action under which the use of a save is recorded.
func (g DigestGuard) For(action string) DigestGuard {
	g.saveAction = action
	return g
}

func savesByDigest(view fsm.View, prefix string) map[string][]pipeline.Resource {
	holders := map[string][]pipeline.Resource{}
	for w := range fsm.Workspaces.Scan(view, prefix, "") {
		holders[w.Blob] = append(holders[w.Blob], pipeline.Resource{Kind: "workspace", Name: w.Name, Owner: w.Owner})
	}
	for save := range fsm.WorkspaceSaves.Scan(view, prefix, "") {
		holders[save.Blob] = append(holders[save.Blob], pipeline.Resource{Kind: "save", Name: save.Name, Owner: save.Owner})
	}
	return holders
}

// Check refuses a digest that is a version only of volumes which the caller may not read,
// or that no volume has any more. It records the use of somebody else's.
func (g DigestGuard) Check(digests ...string) error {
	readable := func(v *fsm.Volume) bool { return CheckVolume(g.pipe, g.caller, ReadVolume, *v) == nil }
	for _, digest := range digests {
		owners := g.volumes[digest]
		b, _ := fsm.Blobs.Get(g.state, g.prefix+digest)
		switch {
		case b.Size <= emptyTarBytes:
		case len(owners) == 0 && b.Withdrawn:
			return pipeline.Errorf(client.CodeNotFound, "blob %.12s has been deleted: upload it again", digest)
		case len(owners) > 0 && !slices.ContainsFunc(owners, readable):
			return pipeline.Errorf(client.CodeForbidden, "blob %.12s has the files of a volume that you may not read: ask its owner to share it", digest)
		default:
			g.noteRead(owners)
			g.pipe.NoteSharedRead(g.caller, g.saveAction, g.saves()[digest])
		}
	}
	return nil
}

func (g DigestGuard) noteRead(volumes []*fsm.Volume) {
	var objects []pipeline.Resource
	for _, v := range volumes {
		objects = append(objects, volumeResource(v))
	}
	g.pipe.NoteSharedRead(g.caller, ReadVolume, objects)
}

func volumeResource(v *fsm.Volume) pipeline.Resource {
	return pipeline.Resource{Kind: "volume", Name: v.Name, Namespace: v.Namespace, Owner: v.Owner}
}

func (s *Admitter) admitDigests(c *pipeline.Caller, spec *fsm.Spec) *problem.Error {
	if len(spec.Inputs) == 0 && spec.StdinBlob == "" || s.Host == nil || s.Host.State == nil {
		return nil
	}
	digests := []string{spec.StdinBlob}
	for _, in := range spec.Inputs {
		digests = append(digests, in.Blob)
	}
	return problem.From(GuardDigests(s.Host.State, s.Host.Pipeline, c).Check(digests...))
}
