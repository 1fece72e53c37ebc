package clusterapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/partialrestore"
)

// partialRoutes gives single things back from a snapshot.
type partialRoutes struct {
	*backupRoutes
	service *partialrestore.Service
}

func (b *backupRoutes) registerPartialRestore(server *core.Server) {
	r := partialRoutes{b, core.Service(server, partialrestore.Feature)}
	core.Register(server, core.Operation{
		ID: "list-lacking", Access: core.ForAdmin, Method: http.MethodPost, Path: "/v1/snapshot/lacking", Tag: "cluster", Long: true,
		Summary:     "List what a snapshot has and the cluster lacks",
		Description: "Takes a portable snapshot, and gives each thing the request that restores it. Changes nothing.",
		Consumes:    []string{core.Octets}, MaxBody: b.limits.MaxSnapshotBody, Problems: []string{client.CodeUnavailable},
	}, r.listLacking)
	core.Register(server, core.Operation{
		ID: "restore-things", Access: core.ForAdmin, Method: http.MethodPost, Path: "/v1/snapshot/things", Tag: "cluster", Mutation: true, Long: true,
		Summary:     "Restore single things from a snapshot",
		Description: "Takes a portable snapshot, and adds all that is named or nothing. If the response lists missing chunks, upload those and repeat the request.",
		Consumes:    []string{core.Octets}, MaxBody: b.limits.MaxSnapshotBody,
		Problems: []string{client.CodeNotFound, client.CodeConflict, client.CodeStorageFull, client.CodeUnavailable},
	}, r.restoreThings)
	// An operator can upload to any namespace, so this needs no second factor for each chunk.
	core.Register(server, core.Operation{
		ID: "put-missing-chunk", Access: core.ForOperator, Method: http.MethodPut, Path: "/v1/snapshot/things/chunks/{owner}/{digest}", Tag: "cluster",
		Mutation: true, Long: true, Rate: pipeline.RateNone,
		Summary: "Upload a chunk for a restore of single things", Description: "The namespace may be one that the restore is about to create.",
		Status: http.StatusNoContent, Consumes: []string{core.Octets}, MaxBody: blob.MaxChunkBytes,
		Problems: []string{client.CodeStorageFull, client.CodeNotFound, client.CodeUnavailable},
	}, r.putMissingChunk)
}

// withSnapshot reads a request's body as a second state, of which a server holds one at a time.
func withSnapshot[T any](ctx context.Context, r partialRoutes, c *core.Call, use func(*fsm.State) (*T, error)) (*core.Reply[T], error) {
	release, err := takeTurn(ctx, r.previewing)
	if err != nil {
		return nil, err
	}
	defer release()
	body := c.IdleBody(r.limits.StreamIdle)
	saved, err := r.state.ReadPortable(http.MaxBytesReader(c.W, io.NopCloser(body), c.Op.MaxBody))
	body.Done()
	if err != nil {
		return nil, problem.New(client.CodeInvalid, "%v", err)
	}
	out, err := use(saved)
	if err != nil {
		return nil, err
	}
	return &core.Reply[T]{Freshness: core.Freshness{Index: r.state.Index()}, Body: *out}, nil
}

type lackingInput struct {
	WithFiles bool `query:"with_files" doc:"The snapshot is a backup's, so its content can be uploaded"`
}

func (r partialRoutes) listLacking(ctx context.Context, c *core.Call, in *lackingInput) (*core.Reply[client.LackingThings], error) {
	return withSnapshot(ctx, r, c, func(saved *fsm.State) (*client.LackingThings, error) {
		return r.service.Lacking(ctx, saved, in.WithFiles)
	})
}

type restoreThingsInput struct {
	core.Keyed
	Only            []string `query:"only,explode" maxItems:"200" doc:"KIND:NAME, such as user:alice or secret:default/DB. One that ends in =NEW gets that name."`
	Owner           string   `query:"owner" doc:"Who gets the things whose owner is gone, or else the only thing that is named: user:NAME, token:ID or nobody"`
	DropGrants      bool     `query:"drop_grants" doc:"Leave out the mounts, hosts, credentials and secrets of workspaces, saves and schedules"`
	AllowIncomplete bool     `query:"allow_incomplete" doc:"Go on without the content that the cluster lacks"`
	DryRun          bool     `query:"dry_run" doc:"Only check the request"`
}

func (r partialRoutes) restoreThings(ctx context.Context, c *core.Call, in *restoreThingsInput) (*core.Reply[client.RestoredThings], error) {
	c.Target = fmt.Sprintf("%.400s owner=%.130s dry_run=%t", strings.Join(in.Only, ","), in.Owner, in.DryRun)
	if err := c.RequireCurrentSecret(c.Token); err != nil { // a restore can bring back keys and passwords
		return nil, err
	}
	req := partialrestore.Request{Principal: c.Principal, Namespace: c.Namespace, PartialRestore: client.PartialRestore{
		Only: in.Only, Owner: in.Owner, DropGrants: in.DropGrants, AllowIncomplete: in.AllowIncomplete, DryRun: in.DryRun,
	}}
	return withSnapshot(ctx, r, c, func(saved *fsm.State) (*client.RestoredThings, error) {
		out, err := r.service.Restore(ctx, saved, req)
		if err != nil {
			return nil, err
		}
		c.Target += fmt.Sprintf(" done=%t", out.Done)
		if out.Done {
			r.auditAdded(c, out.Things)
		}
		return out, nil
	})
}

// auditAdded names each thing, up to a number that a namespace with many jobs can exceed. Those come last.
func (r partialRoutes) auditAdded(c *core.Call, things []client.RestoredThing) {
	const mostNamed, namesPerRecord = 2000, 4
	var names []string
	for _, t := range things {
		name := t.Name
		if t.As != "" {
			name += " as " + t.As
		}
		if t.Owner != "" {
			name += " of " + t.Owner
		}
		if t.Text == "" {
			names = append(names, name)
		}
	}
	if more := len(names) - mostNamed; more > 0 {
		names = append(names[:mostNamed], fmt.Sprintf("and %d more", more))
	}
	for some := range slices.Chunk(names, namesPerRecord) {
		r.pipe.Note(c.Caller, "restore.added", strings.Join(some, ", "), "ok")
	}
}

func (r partialRoutes) putMissingChunk(ctx context.Context, c *core.Call, in *chunkInput) (*core.Written, error) {
	return r.receiveChunk(ctx, c, in, func(ctx context.Context, namespace, digest string, data []byte) error {
		if err := fsm.ValidateNamespace(namespace); err != nil {
			return problem.New(client.CodeNotFound, "%v", err)
		}
		return r.blobs.PutChunk(ctx, namespace, digest, data)
	})
}
