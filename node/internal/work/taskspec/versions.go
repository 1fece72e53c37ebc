package taskspec

import (
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

// emptyTarBytes is the size of a version without files, which equals any other empty archive.
const emptyTarBytes = 1024

// DigestGuard keeps a caller who names a blob by its digest from getting a volume's files.
type DigestGuard struct {
	state   fsm.View
	prefix  string // of the namespace's keys
	pipe    *pipeline.Pipeline
	caller  *pipeline.Caller
	volumes map[string][]*fsm.Volume // by the digests of their versions
}

// GuardDigests returns the guard for one request.
func GuardDigests(state fsm.Reader, pipe *pipeline.Pipeline, c *pipeline.Caller) DigestGuard {
	prefix := fsm.NamespaceName(c.Namespace) + "/"
	g := DigestGuard{state.View(), prefix, pipe, c, map[string][]*fsm.Volume{}}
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
			return pipeline.Errorf(client.CodeNotFound, "blob %s has been deleted: upload it again", digest)
		case len(owners) > 0 && !slices.ContainsFunc(owners, readable):
			return pipeline.Errorf(client.CodeForbidden, "blob %s has the files of a volume that you may not read: ask its owner to share it", digest)
		default:
			g.noteRead(owners)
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
