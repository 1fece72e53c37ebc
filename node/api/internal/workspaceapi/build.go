package workspaceapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"holdfast/client"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/sessions"
)

// Each pattern is matched against each file.
const maxExcludes, maxExcludeBytes = 100, 512

func (s *Routes) registerFetch(server *core.Server) {
	core.Register(server, insideRoute(http.MethodPost, "/fetch", core.Operation{
		ID: "fetch-through-workspace", Body: client.FetchRequest{}, Produces: core.Octets, Summary: "Download a URL through a workspace's egress proxy",
		Description: "For ADD in a Dockerfile. Also needs the action exec-workspace.",
	}), s.fetchThroughWorkspace)
}

func (s *Routes) fetchThroughWorkspace(ctx context.Context, c *core.Call, in *workspaceBodyInput) (*core.Written, error) {
	var body client.FetchRequest
	if p := core.Decode(in.RawBody, &body); p != nil {
		return nil, p
	}
	u, err := url.Parse(body.URL)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, problem.InvalidAt("body.url", "must be an http or https URL")
	}
	if err := s.manager.RequireBuildSupport(); err != nil {
		return nil, err
	}
	c.Target = fmt.Sprintf("%s/%s %.200q", c.Namespace, in.Name, u.Host) // the rest may hold a token
	return nil, s.download(ctx, c, in.Name, sessions.Request{Op: sessions.OpFetch, Path: body.URL})
}

// readBuildFiles serves a download with the option build.
func (s *Routes) readBuildFiles(ctx context.Context, c *core.Call, in *readWorkspaceInput) error {
	if len(in.Exclude) > maxExcludes || slices.ContainsFunc(in.Exclude, func(pattern string) bool { return len(pattern) > maxExcludeBytes }) {
		return problem.InvalidAt("query.exclude", "takes up to %d patterns of %d bytes", maxExcludes, maxExcludeBytes)
	}
	if err := s.manager.RequireBuildSupport(); err != nil {
		return err
	}
	return s.download(ctx, c, in.Name, sessions.Request{Op: sessions.OpPack, Archive: true, Path: in.Path, Parents: in.Parents, Exclude: in.Exclude})
}

// storedInputs makes a blob the input of a session.
func storedInputs(r io.Reader) func() (client.ExecInput, error) {
	buf := make([]byte, sessions.UploadChunkBytes)
	return func() (client.ExecInput, error) {
		n, err := r.Read(buf)
		return client.ExecInput{Stdin: buf[:n]}, err
	}
}
