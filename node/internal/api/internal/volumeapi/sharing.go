package volumeapi

import (
	"archive/tar"
	"context"
	"io"
	"io/fs"
	"math"
	"slices"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/private"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/volumefiles"
)

const maxIncluded = 64

// checkSharing refuses to share a volume whose latest version has credentials outside the included paths.
func (s *Routes) checkSharing(ctx context.Context, c *core.Call, v fsm.Volume, include []string) error {
	if len(include) > maxIncluded {
		return problem.InvalidAt("body.include", "has %d paths, at most %d: name their directory", len(include), maxIncluded)
	}
	for i, name := range include {
		var err error
		if include[i], err = volumefiles.CleanName(name); err != nil {
			return err
		}
	}
	if slices.Contains(include, ".") {
		return nil
	}
	if err := s.flush(ctx, c, v); err != nil {
		return err
	}
	session, err := s.openPublished(ctx, v, false)
	if err != nil {
		return err
	}
	defer session.Close()
	tree, err := session.Latest()
	if p := problem.From(err); p != nil && p.Code() == client.CodeTooLarge {
		return problem.New(client.CodeTooLarge, "volume %s has too many files to search for credentials: to share all of them, add --include . (include)", v.Name)
	}
	if err != nil {
		return err
	}
	files := private.NewTree(func(name string) (io.ReadCloser, error) {
		if e, err := tree.Stat(name); err != nil || e.Type != tar.TypeReg {
			return nil, fs.ErrNotExist
		}
		content, err := tree.Open(session, name)
		return io.NopCloser(content), err
	})
	var found []string
	for _, e := range tree.List(".", math.MaxInt) {
		isIncluded := slices.ContainsFunc(include, func(named string) bool { return blob.Within(e.Name, named) })
		if !isIncluded && files.HasCredentials(e.Name) {
			found = append(found, e.Name)
		}
		if len(found) > maxIncluded || ctx.Err() != nil {
			break
		}
	}
	if len(found) == 0 || ctx.Err() != nil {
		return ctx.Err()
	}
	return problem.New(client.CodeConflict, "volume %s has files that usually hold credentials, which sharing would let others read: %s: "+
		"remove each with holdfast volume remove-file, or name it with --include (include)", v.Name, private.List(found))
}
