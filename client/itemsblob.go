package client

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"
)

const (
	// maxInlineItemsBytes leaves space for the specs in a job's request of 8 MiB.
	maxInlineItemsBytes = 7<<20 + 512<<10
	// longJobTimeout lets a slow server check and store a million items of 1 KiB.
	longJobTimeout = 15 * time.Minute
)

// uploadLongArrays replaces the steps' lines and items with blobs, unless they fit in a request.
func (c *Client) uploadLongArrays(ctx context.Context, o UploadOptions, job *JobSpec) error {
	var steps []*StepSpec
	inline := &boundedWriter{left: maxInlineItemsBytes}
	for i := range job.Steps {
		step := &job.Steps[i]
		// The server refuses a step that has more than one kind of array.
		if step.Array == "" && (len(step.Lines) > 0) != (len(step.Items) > 0) {
			steps = append(steps, step)
			encoder := json.NewEncoder(inline)
			for i := 0; i < len(step.Items) && inline.left >= 0; i++ {
				_ = encoder.Encode(step.Items[i])
			}
			for i := 0; i < len(step.Lines) && inline.left >= 0; i++ {
				_ = encoder.Encode(step.Lines[i])
			}
		}
	}
	if inline.left >= 0 {
		return nil
	}
	t := transfer{client: c, progress: o.Progress, forInputs: true}
	for _, step := range steps {
		t.sources = append(t.sources, step.writeItems)
	}
	inputsTicket := c.UploadTicket() // with which the outputs are fetched
	if err := t.run(ctx); err != nil {
		return fmt.Errorf("upload the array's items: %w", err)
	}
	if inputsTicket != "" {
		c.ContinueUpload(inputsTicket)
	}
	for i, step := range steps {
		step.Array = fmt.Sprintf("1-%d", len(step.Lines)+len(step.Items))
		step.ItemsBlob = t.blobs[i].Digest
		step.Lines = nil
		step.Items = nil
	}
	return nil
}

// boundedWriter counts down what is written to it.
type boundedWriter struct{ left int }

func (w *boundedWriter) Write(p []byte) (int, error) {
	w.left -= len(p)
	return len(p), nil
}

// writeItems is the source of ItemsBlob.
func (s *StepSpec) writeItems(w io.Writer) error {
	buffered := bufio.NewWriter(w)
	encoder := json.NewEncoder(buffered)
	encoder.SetEscapeHTML(false)
	if len(s.Key) > 0 {
		s = &StepSpec{Items: s.inKeyOrder()}
	}
	var err error
	for i := 0; err == nil && i < len(s.Lines); i++ {
		err = encoder.Encode(Item{Line: s.Lines[i]})
	}
	for i := 0; err == nil && i < len(s.Items); i++ {
		err = encoder.Encode(s.Items[i])
	}
	return errors.Join(err, buffered.Flush())
}

func (s JobSpec) hasItemsBlob() bool {
	return slices.ContainsFunc(s.Steps, func(step StepSpec) bool { return step.ItemsBlob != "" })
}

// postLongJob sends a job with time for the server to read its items, or the tasks that it reuses.
func postLongJob[Reply any](ctx context.Context, c *Client, op, path string, spec JobSpec, opts []CallOption) (*Reply, error) {
	return postLong[Reply](ctx, c, op, path, spec.whole(), opts)
}

// postLong sends a change that the server may take minutes to check.
func postLong[Reply any](ctx context.Context, c *Client, op, path string, change any, opts []CallOption) (*Reply, error) {
	header, err := writeHeader(opts)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", op, err)
	}
	header.Set("Content-Type", "application/json")
	body, err := json.Marshal(change)
	if err != nil {
		return nil, fmt.Errorf("%s: encode the request: %w", op, err)
	}
	reply := new(Reply)
	req := request{method: http.MethodPost, path: path, header: header}
	if err := c.unary(ctx, op, req, body, reply, max(c.cfg.Timeout, longJobTimeout)); err != nil {
		return nil, err
	}
	return reply, nil
}
