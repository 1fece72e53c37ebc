package mcpserver

import (
	"context"
	"io"
	"sort"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
)

// This file adds the ends of the items' streams to a summary. They have their own budget, so
// that they push no item onto the next page.

const (
	endsBytes   = 12 << 10 // of one summary, as JSON strings
	maxEndBytes = 512
)

// streamEnd is a field of an item that has yet to be read.
type streamEnd struct {
	task, stream string
	size         int64
	field        *string
}

func (c *call) addEnds(ctx context.Context, r *progressReport) {
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	var ends []streamEnd
	var unread, overLimit bool
	for i := range r.Items {
		item := &r.Items[i]
		id, _ := fsm.ParseTaskID(item.TaskID) // the API has returned it
		t, err := c.findTask(ctx, id)
		unread = unread || err != nil
		if t.TaskView == nil || t.Result == nil {
			continue
		}
		overLimit = overLimit || t.Result.Truncated
		if item.Truncated && t.Result.StdoutBytes > 0 {
			ends = append(ends, streamEnd{item.TaskID, "stdout", t.Result.StdoutBytes, &item.OutputEnd})
		}
		if t.Result.StderrBytes > 0 {
			ends = append(ends, streamEnd{item.TaskID, "stderr", t.Result.StderrBytes, &item.Stderr})
		}
	}
	for _, end := range ends {
		err := c.readEnd(ctx, end, min(endsBytes/len(ends), maxEndBytes))
		if client.IsForbidden(err) {
			return
		}
		unread = unread || err != nil
	}
	if unread {
		r.hint("Some items lack output_end or stderr, which could not be read in time: call read_output with their task_id.")
	}
	if overLimit {
		r.hint("Some items wrote more than a task keeps, so their output_end and stderr are the end of what was kept.")
	}
}

func (c *call) readEnd(ctx context.Context, end streamEnd, limit int) error {
	output, err := c.Output(ctx, end.task, client.OutputOptions{Stream: end.stream, Offset: max(0, end.size-int64(limit))})
	if err != nil {
		return err
	}
	defer output.Close()
	data, err := io.ReadAll(io.LimitReader(output, int64(limit)))
	if err != nil {
		return err
	}
	*end.field = lastText(string(data), limit)
	return nil
}

// lastText returns the longest end of a text that takes at most limit bytes in a JSON string.
func lastText(text string, limit int) string {
	from := func(i int) string { return strings.ToValidUTF8(text[i:], "") }
	return from(sort.Search(len(text), func(i int) bool { return len(resultText(from(i)))-len(`""`) <= limit }))
}
