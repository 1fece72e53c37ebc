package volumeapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/units"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/volumes"
)

const (
	defaultLimitBytes = 10 << 30
	minLimitBytes     = 16 << 20
	maxLimitBytes     = 40 << 30 // a version must fit into one blob
)

// sharings are by fsm.VolumeSharing.
var sharings = []string{"none", "read", "write"}

func (s *Routes) registerVolumes(server *core.Server) {
	core.Register(server, route(http.MethodPost, "", core.Operation{
		ID: "create-volume", Access: core.ForSubmitter, Status: http.StatusCreated, Body: client.VolumeRequest{},
		Summary: "Create a volume", Description: "It is empty, and belongs to the caller.",
	}), s.create)
	core.Register(server, route(http.MethodGet, "", core.Operation{
		ID: "list-volumes", Access: core.ForViewer, Summary: "List volumes", Description: "A namespace has at most 1,000.",
	}), s.list)
	core.Register(server, route(http.MethodGet, "/{name}", core.Operation{
		ID: "get-volume", Access: core.ForViewer, Summary: "Describe a volume", Description: "Includes its writer, and what could not be published.",
	}), s.get)
	core.Register(server, route(http.MethodPatch, "/{name}", core.Operation{
		ID: "update-volume", Access: forOwnerOrOperator, Body: client.VolumeUpdate{}, Long: true, Problems: []string{client.CodeTooLarge},
		Summary: "Change a volume's limit or sharing", Description: "Processes that have it mounted keep their access and their space until their sandbox ends.",
	}), s.update)
	core.Register(server, route(http.MethodDelete, "/{name}", core.Operation{
		ID: "delete-volume", Access: forOwnerOrOperator, Status: http.StatusNoContent,
		Summary: "Delete a volume and its files", Description: "It is refused while a workspace, a schedule, or an unfinished task or job mounts it.",
	}), s.delete)
}

func (s *Routes) show(v fsm.VolumeRecord) client.Volume {
	latest, _ := fsm.FindBlob(s.state, v.Namespace, v.Blob)
	out := client.Volume{
		Name: v.Name, Namespace: v.Namespace, Owner: v.Owner, Share: sharings[min(v.Sharing, fsm.ShareWriting)], CreatedAt: display.Time(v.CreatedAt),
		SizeBytes: latest.Size, LimitBytes: v.LimitBytes, Version: v.Version, UpdatedAt: display.OptionalTime(v.UpdatedAt), UpdatedBy: v.UpdatedBy, FormerName: v.FormerName,
		State: volumes.State(v), HeldBy: v.Holder.String(), SaveError: v.SaveError, RolledBack: v.Rollback.Happened(), Notice: volumes.Notice(v.Volume),
	}
	if v.Dirty {
		out.UnsavedOn = cmp.Or(v.Home.Name, string(v.Copy.Node))
	}
	return out
}

func (s *Routes) reply(c *core.Call, name string, fresh core.Freshness) (*core.Reply[client.Volume], error) {
	v, exists := s.state.Volume(c.Namespace + "/" + name)
	if !exists {
		return nil, problem.New(client.CodeNotFound, "volume %.70q does not exist: see holdfast volume list", name)
	}
	return &core.Reply[client.Volume]{Freshness: fresh, Body: s.show(v)}, nil
}

// change commits a command, and responds with the volume.
func (s *Routes) change(ctx context.Context, c *core.Call, name string, kind fsm.CommandType, key string, body any) (*core.Reply[client.Volume], error) {
	index, applied, err := s.ProposeChange(ctx, c, kind, key, body)
	if err != nil {
		return nil, err
	}
	if !applied {
		return nil, problem.From(context.DeadlineExceeded).WithEffect(problem.EffectOK)
	}
	return s.reply(c, name, core.Freshness{Index: index})
}

func (s *Routes) largestLimit() int64 {
	return max(minLimitBytes, min(maxLimitBytes, blobs.MaxDisk(s.state)))
}

// checkOptions returns the sharing, which is nil if none is given.
func (s *Routes) checkOptions(limitBytes int64, sharing string, f *problem.Faults) *fsm.VolumeSharing {
	if limitBytes != 0 && (limitBytes < minLimitBytes || limitBytes > s.largestLimit()) {
		f.Add("limit_bytes", "is %s, want %s to %s", units.FormatSize(limitBytes), units.FormatSize(minLimitBytes), units.FormatSize(s.largestLimit()))
	}
	if i := slices.Index(sharings, sharing); i >= 0 {
		return new(fsm.VolumeSharing(i))
	}
	if sharing != "" {
		f.Add("share", "is %.64q, want none, read or write", sharing)
	}
	return nil
}

func (s *Routes) create(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.Volume], error) {
	var req client.VolumeRequest
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	f := &problem.Faults{Prefix: "body."}
	if err := fsm.ValidateVolumeName(req.Name); err != nil {
		f.Add("name", "%s", err)
	}
	sharing := s.checkOptions(req.LimitBytes, cmp.Or(req.Share, sharings[fsm.ShareNothing]), f)
	if p := f.Problem(); p != nil {
		return nil, p
	}
	c.Target = c.Namespace + "/" + req.Name
	limit := cmp.Or(req.LimitBytes, min(defaultLimitBytes, s.largestLimit()))
	return s.change(ctx, c, req.Name, fsm.CmdCreateVolume, in.Key, fsm.CreateVolume{Namespace: c.Namespace, Name: req.Name, LimitBytes: limit, Sharing: *sharing})
}

func (s *Routes) list(ctx context.Context, c *core.Call, in *core.ReadInput) (*core.Reply[client.VolumeList], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	list := client.VolumeList{Volumes: []client.Volume{}}
	for _, v := range s.state.Volumes(c.Namespace + "/") {
		list.Volumes = append(list.Volumes, s.show(v))
	}
	return &core.Reply[client.VolumeList]{Freshness: fresh, Body: list}, err
}

type getVolumeInput struct {
	core.ReadParams
	VolumePath
}

func (s *Routes) get(ctx context.Context, c *core.Call, in *getVolumeInput) (*core.Reply[client.Volume], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	return s.reply(c, in.Name, fresh)
}

// findOwned returns a volume on which the caller holds the request's action.
func (s *Routes) findOwned(ctx context.Context, c *core.Call, name string) (fsm.Volume, error) {
	v, err := s.find(ctx, c, name)
	if err != nil {
		return v, err
	}
	return v, s.pipe.Check(c.Caller, c.Op.ID, pipeline.Resource{Kind: "volume", Name: v.Name, Owner: v.Owner})
}

type volumeBodyInput struct {
	core.BodyInput
	VolumePath
}

func (s *Routes) update(ctx context.Context, c *core.Call, in *volumeBodyInput) (*core.Reply[client.Volume], error) {
	var req client.VolumeUpdate
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	f := &problem.Faults{Prefix: "body."}
	sharing := s.checkOptions(req.LimitBytes, req.Share, f)
	if p := f.Problem(); p != nil {
		return nil, p
	}
	v, err := s.findOwned(ctx, c, in.Name)
	if err != nil {
		return nil, err
	}
	if sharing != nil {
		c.Target += " share=" + req.Share
	}
	if beginsSharing := sharing != nil && *sharing != fsm.ShareNothing && v.Sharing == fsm.ShareNothing; beginsSharing {
		if err := s.checkSharing(ctx, c, v, *cmp.Or(req.Include, new([]string))); err != nil {
			return nil, err
		}
	}
	return s.change(ctx, c, v.Name, fsm.CmdUpdateVolume, in.Key, fsm.UpdateVolume{Ref: v.Ref(), LimitBytes: req.LimitBytes, Sharing: sharing, Dismiss: req.Dismiss})
}

type deleteVolumeInput struct {
	core.Keyed
	VolumePath
}

// delete leaves a missing volume to the state machine, which recognizes a retry.
func (s *Routes) delete(ctx context.Context, c *core.Call, in *deleteVolumeInput) (*core.Freshness, error) {
	v, err := s.findOwned(ctx, c, in.Name)
	mayBeRetry := err != nil && problem.From(err).Code() == client.CodeNotFound && v.Name == "" && fsm.ValidateVolumeName(in.Name) == nil
	if err != nil && !mayBeRetry {
		return nil, err
	}
	id, err := s.ChangeID(c, in.Key, c.Target)
	if err != nil {
		return nil, err
	}
	_, index, err := s.ProposeAs(ctx, c, id, fsm.CmdDeleteVolume, fsm.VolumeRef{Namespace: c.Namespace, Name: in.Name, CreatedAt: v.CreatedAt})
	if err == nil && v.Blob != "" {
		_ = s.blobs.CollectExpired(ctx, c.Namespace) // otherwise the leader does it within minutes
	}
	return &core.Freshness{Index: index}, err
}
