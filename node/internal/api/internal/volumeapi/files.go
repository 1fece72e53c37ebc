package volumeapi

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/storage/volumefiles"
	"holdfast/node/internal/storage/volumes"
	"holdfast/node/internal/work/taskspec"
)

const (
	maxListed = 100_000
	// publishWait is how long a request waits for the changes of a writer that has just ended.
	publishWait = 20 * time.Second
)

func (s *Routes) registerFiles(server *core.Server) {
	files := func(method, path string, op core.Operation) core.Operation {
		op.Access = forOwnerOrOperator
		op.Long = true
		op.Rate = pipeline.RateWorkspace
		op.Problems = []string{client.CodeTooLarge}
		if method != http.MethodGet {
			op.Problems = append(op.Problems, client.CodeStorageFull)
		}
		return route(method, "/{name}/files"+path, op)
	}
	core.Register(server, files(http.MethodGet, "", core.Operation{
		ID: taskspec.ReadVolume, Produces: core.Octets, Summary: "Download a file or directory from a volume",
		Description: "It follows no links. Mounting a volume needs this action too.",
	}), s.read)
	core.Register(server, files(http.MethodGet, "/list", core.Operation{
		ID: "list-volume-files", Summary: "Describe a path in a volume, and list what is below it", Description: "Also needs the action read-volume.",
	}), s.listFiles)
	core.Register(server, files(http.MethodPut, "", core.Operation{
		ID: taskspec.WriteVolume, Status: http.StatusNoContent, Consumes: []string{core.Octets}, MaxBody: maxLimitBytes, Summary: "Upload a file to a volume",
		Description: "Creates missing parents, and publishes a version. It is refused while the volume has a writer. Mounting a volume as cache or rw needs this action too.",
	}), s.write)
	core.Register(server, files(http.MethodPost, "", core.Operation{
		ID: "edit-volume", Body: client.VolumeEdit{}, Summary: "Extract an archive into a volume, or create, change or remove a path",
		Description: "Publishes a version with all of the change, or none. Also needs the action write-volume.",
	}), s.edit)
}

// open authorizes a request for a path in a volume, and returns the name of its entry.
func (s *Routes) open(ctx context.Context, c *core.Call, action, volume, path string) (_ *volumefiles.Session, name string, err error) {
	if name, err = volumefiles.CleanName(path); err != nil {
		return nil, "", err
	}
	v, err := s.find(ctx, c, volume)
	if err != nil {
		return nil, "", err
	}
	c.Target += fmt.Sprintf(" %.200q", name)
	if err := taskspec.CheckVolume(s.pipe, c.Caller, action, v); err != nil {
		if !c.Op.Mutation { // those are recorded anyway
			s.pipe.Denied(c.Caller, action, v.Name, client.CodeForbidden)
		}
		return nil, "", err
	}
	if !c.Op.Mutation {
		s.pipe.NoteRead(c.Caller, c.Op.ID, pipeline.Resource{Kind: "volume", Name: fmt.Sprintf("%s %.200q", v.Name, name), Owner: v.Owner})
		if err := s.flush(ctx, c, v); err != nil {
			return nil, "", err
		}
	}
	session, err := s.openPublished(ctx, v, c.Op.Mutation)
	return session, name, err
}

// openPublished opens a volume once it has the changes of a writer that has ended.
func (s *Routes) openPublished(ctx context.Context, v fsm.Volume, toWrite bool) (*volumefiles.Session, error) {
	waiting, cancel := context.WithTimeout(ctx, publishWait)
	defer cancel()
	if now, _ := volumes.Await(waiting, s.state, v.Key()); now.Publishing() {
		return nil, problem.New(client.CodeUnavailable, "the changes of the last writer of volume %s are still being published: try again", v.Name)
	}
	v, r := v.Ref().Find(s.state)
	if r.Code == fsm.OK && toWrite {
		r = v.RequireNoWriter()
	}
	if r.Code != fsm.OK {
		return nil, r.Err()
	}
	return s.versions.Open(ctx, v)
}

// flush publishes what the caller's workspace has written. The latest version stays readable
// after a failure only if the volume's state tells of that.
func (s *Routes) flush(ctx context.Context, c *core.Call, v fsm.Volume) error {
	failure := s.workspaces.FlushVolume(ctx, v, c.Principal)
	if failure == nil {
		return nil
	}
	if err := s.refresh(ctx); err != nil {
		return err
	}
	if now, _ := s.state.Volume(v.Key()); volumes.State(now) == client.VolumeWriting {
		return problem.New(client.CodeUnavailable, "the changes of %s to volume %s could not be published: %v", v.Holder, v.Name, failure)
	}
	return nil
}

// VolumeFile names a file or directory in a volume.
type VolumeFile struct {
	VolumePath
	Path string `query:"path" doc:"Relative to the top of the volume"`
}

// VersionedFile is a VolumeFile that can be read from an earlier version.
type VersionedFile struct {
	VolumeFile
	Version uint64 `query:"version" doc:"A version from the volume's history; default the latest. Sharing gives no access to earlier ones"`
}

// treeOf does not count sharing for an earlier version, for the same reason as findToRevert.
func (s *Routes) treeOf(c *core.Call, session *volumefiles.Session, version uint64) (*volumefiles.Tree, error) {
	v := session.Volume
	if version == 0 || version == v.Version {
		return session.Latest()
	}
	if s.pipe.Check(c.Caller, taskspec.ReadVolume, pipeline.Resource{Kind: "volume", Name: v.Name, Namespace: v.Namespace, Owner: v.Owner}) != nil {
		s.pipe.Denied(c.Caller, taskspec.ReadVolume, v.Name, client.CodeForbidden)
		return nil, problem.New(client.CodeForbidden, "only its owner %s and operators may read earlier versions of volume %s: read the latest, which is version %d", v.Owner, v.Name, v.Version)
	}
	for _, earlier := range v.History {
		if earlier.Version == version {
			return session.Version(earlier.Blob)
		}
	}
	return nil, problem.New(client.CodeNotFound, "volume %q has no version %d: see holdfast volume history %[1]s", v.Name, version)
}

type readVolumeInput struct {
	VersionedFile
	Archive bool `query:"archive" doc:"Send a tar, whose names are relative to the top of the volume"`
}

func (s *Routes) read(ctx context.Context, c *core.Call, in *readVolumeInput) (*core.Written, error) {
	session, name, err := s.open(ctx, c, taskspec.ReadVolume, in.Name, in.Path)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	s.endWithSharing(c, session.Volume)
	tree, err := s.treeOf(c, session, in.Version)
	if err != nil {
		return nil, err
	}
	if in.Archive {
		return nil, sendArchive(c, session, tree, name)
	}
	content, err := tree.Open(session, name)
	if err != nil {
		return nil, err
	}
	c.W.Begin(core.Octets)
	return nil, core.Send(c.W, content, false)
}

// endWithSharing ends a download once the volume is no longer the caller's, or shared with them.
func (s *Routes) endWithSharing(c *core.Call, opened fsm.Volume) {
	principal := c.Principal
	c.DependOn(func() pipeline.Resource {
		v, r := opened.Ref().Find(s.state)
		if r.Code != fsm.OK { // a reader keeps its version
			v = opened
		}
		resource := pipeline.Resource{Kind: "volume", Name: v.Name, Owner: v.Owner}
		if v.Sharing >= fsm.ShareReading {
			resource.Owner = principal
		}
		return resource
	})
}

func sendArchive(c *core.Call, store volumefiles.Store, tree *volumefiles.Tree, name string) error {
	selected, err := tree.Select(name)
	if err != nil {
		return err
	}
	if _, err := selected.Size(); err != nil { // while the caller can still be told why
		return err
	}
	c.W.Begin(core.Octets)
	return selected.WriteTar(store, c.W)
}

type listVolumeFilesInput struct {
	VersionedFile
	Depth int `query:"depth" minimum:"0" maximum:"2048" doc:"Levels of directories to list; 0 only describes the path"`
}

func (s *Routes) listFiles(ctx context.Context, c *core.Call, in *listVolumeFilesInput) (*core.Reply[client.VolumeListing], error) {
	session, name, err := s.open(ctx, c, taskspec.ReadVolume, in.Name, in.Path)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	tree, err := s.treeOf(c, session, in.Version)
	if err != nil {
		return nil, err
	}
	top, err := tree.Stat(name)
	if err != nil {
		return nil, err
	}
	if name == "." {
		top.ModTime = display.Time(cmp.Or(session.Volume.UpdatedAt, session.Volume.CreatedAt))
	}
	below := tree.List(name, in.Depth)
	listing := client.VolumeListing{Entry: showEntry(top), Entries: []client.VolumeEntry{}, Truncated: len(below) > maxListed}
	for _, e := range below[:min(len(below), maxListed)] {
		listing.Entries = append(listing.Entries, showEntry(e))
	}
	return &core.Reply[client.VolumeListing]{Body: listing}, nil
}

var entryTypes = map[byte]string{tar.TypeReg: "file", tar.TypeDir: "directory", tar.TypeSymlink: "symlink"}

func showEntry(e volumefiles.Entry) client.VolumeEntry {
	shown := client.VolumeEntry{Path: e.Name, Type: cmp.Or(entryTypes[e.Type], "other"), Size: e.Size, Mode: strconv.FormatInt(e.Mode, 8), Target: e.Link}
	if modified := e.ModTime.UTC(); modified.Year() >= 0 && modified.Year() <= 9999 { // JSON has no others
		shown.ModifiedAt = modified
	}
	return shown
}

func parseMode(field, text string) (int64, error) {
	mode, err := strconv.ParseUint(text, 8, 10)
	if err != nil {
		return 0, problem.InvalidAt(field, "must be octal permissions, such as 755")
	}
	return int64(mode), nil
}

type writeVolumeInput struct {
	VolumeFile
	Mode string `query:"mode" doc:"Octal permissions; default those of the file that it replaces, or 644"`
}

func (s *Routes) write(ctx context.Context, c *core.Call, in *writeVolumeInput) (*core.Written, error) {
	body := s.duplexBody(c)
	mode, err := parseMode("query.mode", cmp.Or(in.Mode, "0"))
	if err != nil {
		return nil, err
	}
	chunk := int64(blob.MaxChunkBytes)
	if c.R.ContentLength >= 0 {
		chunk = min(chunk, c.R.ContentLength)
	}
	if p := problem.Overloaded(c.Buffers.Await(ctx, 2*chunk)); p != nil { // as it arrives, and encrypted
		return nil, p
	}
	session, name, err := s.open(ctx, c, taskspec.WriteVolume, in.Name, in.Path)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	chunks, err := session.Upload(body)
	body.Done()
	if err != nil {
		return nil, err
	}
	return &core.Written{}, session.Edit(c.Principal, func(t *volumefiles.Tree) (*volumefiles.Tree, error) { return t.Write(name, mode, chunks, s.now()) })
}

func (s *Routes) edit(ctx context.Context, c *core.Call, in *volumeBodyInput) (*core.Reply[client.Volume], error) {
	var req client.VolumeEdit
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	session, name, err := s.open(ctx, c, taskspec.WriteVolume, in.Name, req.Path)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	c.Target += fmt.Sprintf(" %.10q", req.Op)
	if err := taskspec.GuardDigests(s.state, s.pipe, c.Caller).Check(req.Blob); err != nil {
		return nil, err
	}
	change, err := s.changeOf(session, name, req)
	if err != nil {
		return nil, err
	}
	if err := session.Edit(c.Principal, change); err != nil {
		return nil, err
	}
	if req.Op == "extract" {
		session.Consumed(req.Blob)
	}
	return s.reply(c, in.Name, core.Freshness{})
}

func (s *Routes) changeOf(session *volumefiles.Session, name string, req client.VolumeEdit) (func(*volumefiles.Tree) (*volumefiles.Tree, error), error) {
	type tree = *volumefiles.Tree
	switch req.Op {
	case "extract":
		archive, err := session.Scan(req.Blob)
		return func(t tree) (tree, error) { return t.Extract(name, archive, s.now()) }, err
	case "mkdir":
		mode, err := parseMode("body.mode", cmp.Or(req.Mode, "755"))
		return func(t tree) (tree, error) { return t.Mkdir(name, mode, s.now()) }, err
	case "chmod":
		mode, err := parseMode("body.mode", req.Mode)
		return func(t tree) (tree, error) { return t.Chmod(name, mode) }, err
	case "remove":
		return func(t tree) (tree, error) { return t.Remove(name, req.Recursive) }, nil
	}
	return nil, problem.InvalidAt("body.op", "is %.64q, want extract, mkdir, chmod or remove", req.Op)
}
