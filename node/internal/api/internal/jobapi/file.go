package jobapi

import (
	"bytes"
	"context"
	"net/http"

	"holdfast/client"
	"holdfast/internal/jobfile"
	"holdfast/internal/textfile"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/problem"
)

func (s *Routes) registerJobFiles(server *core.Server) {
	core.Register(server, core.Operation{
		ID: "decode-job-file", Access: core.ForSubmitter, Namespaced: true, Method: http.MethodPost, Path: "/v1/jobs/decode", Tag: "jobs",
		Summary:     "Convert a job file to JSON",
		Description: "Reads YAML or JSON as the CLI does, and submits nothing. The caller resolves each_line and the paths of inputs.",
		Body:        jobFileText{}, MaxBody: s.limits.MaxBatchBody,
	}, decodeJobFile)
}

type jobFileText struct {
	Name    string `json:"name" doc:"The file's name, for its format and for errors"`
	Content []byte `json:"content_base64"`
}

func decodeJobFile(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[jobfile.JobFile], error) {
	var req jobFileText
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	const treeBytes = 100 // for each byte of YAML
	if err := c.Reserve(ctx, treeBytes*len(req.Content)); err != nil {
		return nil, err
	}
	// Aliases let a few bytes stand for the largest file.
	if mayHaveAliases := bytes.Contains(req.Content, []byte("*")); mayHaveAliases {
		if err := c.Reserve(ctx, treeBytes*textfile.ExpandedSize(req.Content)); err != nil {
			return nil, err
		}
	}
	file, err := jobfile.Decode(req.Name, req.Content)
	if err != nil {
		return nil, problem.New(client.CodeInvalid, "%s", err)
	}
	return &core.Reply[jobfile.JobFile]{Body: file}, nil
}
