package jobs

import (
	"context"
	"errors"
	"maps"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/feature"
)

// ErrItemsExpired says that an array's lines or items are no longer stored.
var ErrItemsExpired = errors.New("the array's items have expired")

// Elements says where an array has what its tasks get one by one. Either digest may be empty.
type Elements struct{ lines, records string }

// ElementsOf returns those of a step.
func ElementsOf(step *fsm.StepPlan) Elements {
	e := Elements{lines: step.Lines}
	if items := step.Template().Items; items != nil {
		e.records = items.Records
	}
	return e
}

// Element is what one task of an array gets, without what cannot change its result.
type Element struct {
	Line string
	Item
}

// Read returns the element at a position.
func (e Elements) Read(ctx context.Context, h *feature.Host, namespace string, position int) (element Element, err error) {
	for _, digest := range []string{e.lines, e.records} {
		if _, stored := fsm.Blobs.Get(h.State, namespace+"/"+digest); digest != "" && !stored {
			return element, ErrItemsExpired
		}
	}
	if e.lines != "" {
		element.Line, err = readLine(ctx, h, namespace, e.lines, position)
	}
	if err == nil && e.records != "" {
		err = decodeRecord(ctx, h, namespace, e.records, position, &element.Item)
	}
	for i := range element.Inputs {
		in := &element.Inputs[i]
		in.ModTime, in.ChunksAt = 0, 0
		if in.PartDigest != "" { // its bundle depends on the other items
			in.Blob, in.Part, in.PartDigest = in.PartDigest, client.BlobPart{}, ""
		}
	}
	return element, err
}

// Difference says how an element differs from an earlier one, or returns "".
func (e Element) Difference(earlier Element) string {
	switch {
	case e.Line != earlier.Line || !maps.Equal(e.Values, earlier.Values):
		return "its line or row has changed"
	case encodeRecord(e.Inputs) != encodeRecord(earlier.Inputs):
		return "its own inputs have changed"
	}
	return ""
}
