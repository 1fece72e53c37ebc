package api

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"holdfast/client"
	"holdfast/sandbox"
)

// The headers of an output. Attempt is what an offset counts in.
const (
	attemptHeader   = "Holdfast-Attempt"
	totalHeader     = "Holdfast-Output-Total"
	endedHeader     = "Holdfast-Output-Ended"
	truncatedHeader = "Holdfast-Output-Truncated"
)

const outputChunk = 32 << 10

func (s *server) registerOutput() {
	register(s, operation{
		id: "get-output", method: http.MethodGet, path: "/v1/tasks/{id}/output", tag: "tasks", namespaced: true, long: true, produces: "application/octet-stream",
		summary: "Read a task's output",
		description: "Returns the bytes as the command wrote them. Headers: " + attemptHeader + " is the attempt; " +
			totalHeader + " is the total size in bytes; " + endedHeader + " is true if no more will come; " + truncatedHeader +
			" is true if the command wrote more than was kept. With follow the response continues until the attempt ends.",
		problems: []string{client.CodeNotFound, client.CodeUnavailable, client.CodeStaleTooOld, client.CodeWorkerSilent},
	}, s.getOutput)
}

// registerFiles is about folders that tasks want kept.
func (s *server) registerFiles() {
	register(s, operation{
		id: "get-files", method: http.MethodGet, path: "/v1/tasks/{id}/files", tag: "tasks", namespaced: true, long: true, produces: tarType,
		summary: "Read the directory that a task kept",
		description: "A tar of a finished attempt's scratch directory: regular files and directories under " + sandbox.KeptFolder +
			"/, with omitted entries listed in " + sandbox.KeptList + ". The header " + attemptHeader + " is the attempt.",
		problems: []string{client.CodeNotFound, client.CodeConflict, client.CodeUnavailable, client.CodeStaleTooOld, client.CodeWorkerSilent},
	}, s.getFiles)
}

const tarType = "application/x-tar"

type filesInput struct {
	TaskPath
	ReadParams
	Attempt uint32 `query:"attempt" doc:"Default: the latest"`
	Offset  int64  `query:"offset" minimum:"0" doc:"Bytes to skip"`
}

func (s *server) getFiles(ctx context.Context, c *call, in *filesInput) (*written, error) {
	return s.sendOutput(ctx, c, in.TaskPath, in.ReadParams, OutputRequest{Files: true, Attempt: in.Attempt, Offset: in.Offset})
}

type outputInput struct {
	TaskPath
	ReadParams
	Stream  string `query:"stream" enum:"stdout,stderr" default:"stdout" doc:"Which of the command's streams to read"`
	Attempt uint32 `query:"attempt" doc:"Default: the latest"`
	Offset  int64  `query:"offset" minimum:"0" doc:"Bytes to skip"`
	Follow  bool   `query:"follow" doc:"Wait for more until the attempt ends"`
}

func (s *server) getOutput(ctx context.Context, c *call, in *outputInput) (*written, error) {
	return s.sendOutput(ctx, c, in.TaskPath, in.ReadParams, OutputRequest{
		Attempt: in.Attempt, Stderr: in.Stream == "stderr", Offset: in.Offset, Follow: in.Follow,
	})
}

func (s *server) sendOutput(ctx context.Context, c *call, task TaskPath, read ReadParams, q OutputRequest) (*written, error) {
	id, err := taskID(task.ID)
	if err != nil {
		return nil, err
	}
	fresh, err := s.barrier(ctx, read)
	if err != nil {
		return nil, err
	}
	if _, err := s.requireTask(ctx, c, id); err != nil {
		return nil, err
	}
	q.Task = id
	out, info, err := s.cfg.Backend.Output(ctx, q)
	if err != nil {
		return nil, fmt.Errorf("open the output of task %s: %w", id, err)
	}
	defer out.Close()
	h := c.w.Header()
	h.Set("Holdfast-Index", strconv.FormatUint(fresh.Index, 10))
	if fresh.Age != "" {
		h.Set("Holdfast-Age", fresh.Age)
	}
	h.Set(attemptHeader, strconv.FormatUint(uint64(info.Attempt), 10))
	if q.Files {
		c.w.begin(tarType)
		return nil, send(c.w, out, false)
	}
	h.Set(totalHeader, strconv.FormatInt(info.Total, 10))
	h.Set(endedHeader, strconv.FormatBool(info.Ended))
	h.Set(truncatedHeader, strconv.FormatBool(info.Truncated))
	c.w.begin("application/octet-stream")
	return nil, send(c.w, out, q.Follow)
}

// send copies an output. To follow, each piece goes out as it comes.
func send(w *response, r io.Reader, follow bool) error {
	if follow {
		if err := w.Flush(); err != nil {
			return fmt.Errorf("send an output: %w", err)
		}
	}
	buf := make([]byte, outputChunk)
	for {
		n, err := r.Read(buf)
		if n > 0 {
			if _, err := w.Write(buf[:n]); err != nil {
				return fmt.Errorf("send an output: %w", err)
			}
			if follow {
				if err := w.Flush(); err != nil {
					return fmt.Errorf("send an output: %w", err)
				}
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read an output: %w", err)
		}
	}
}
