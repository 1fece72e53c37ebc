package manager

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/strictjson"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/work/jobs"
)

const (
	maxItemBytes = 512 << 10 // in JSON
	// itemsBlobBufferBytes is charged for reading one chunk and writing another, and the digests of inputs.
	itemsBlobBufferBytes = 16 << 20
)

// planItemsBlob is planItems for items that are too many to keep in memory. It also stores their lines.
func (m *Manager) planItemsBlob(ctx context.Context, c *pipeline.Caller, pinner jobPinner, digest string, plan *fsm.StepPlan, prefix string) error {
	if err := reserve(ctx, itemsBlobBufferBytes); err != nil {
		return err
	}
	defer share.AccountOf(ctx).Unreserve(itemsBlobBufferBytes)
	spec := plan.Template()
	namespace := fsm.NamespaceName(spec.Shape.Namespace)
	size := 0
	for _, indexes := range plan.Array {
		size += indexes.Count
	}
	items := m.withKeyValues(ctx, namespace, plan, m.blobItems(ctx, namespace, digest, size, prefix))
	found, err := m.checkItems(ctx, c, pinner, items, spec, prefix)
	if err != nil {
		return err
	}
	plan.Lines, err = jobs.StreamLines(ctx, m.Host, namespace, func(add func(string) error) error {
		return items(func(_ string, item client.Item) error { return add(item.Line) })
	})
	if err != nil || !found.hasContent {
		return err
	}
	return m.storeItems(ctx, items, found, plan, prefix)
}

// blobItems reads a blob that must have size items.
func (m *Manager) blobItems(ctx context.Context, namespace, digest string, size int, prefix string) itemSource {
	invalid := func(format string, args ...any) error { return problem.InvalidAt(prefix+"items_blob", format, args...) }
	return func(visit func(string, client.Item) error) error {
		if _, result := fsm.FindBlob(m.Host.State, namespace, digest); result.Code != fsm.OK {
			return invalid("%s", result.Detail)
		}
		r, err := blobs.Feature.Of(m.Host).Open(ctx, namespace, digest, 0)
		if err != nil {
			return err
		}
		lines := bufio.NewScanner(r)
		lines.Buffer(nil, maxItemBytes)
		count := 0
		for ; lines.Scan() && lines.Err() == nil; count++ { // after an error, the last line is cut off
			if count == size {
				return invalid("has more items than the array's %d indexes", size)
			}
			var item client.Item
			if err := strictjson.Decode(lines.Bytes(), &item); err != nil {
				return invalid("item %d: %s", count+1, err)
			}
			if len(item.Line) > maxArrayLineBytes || strings.Contains(item.Line, "\x00") {
				return problem.InvalidAt(prefix+"lines", "line %d has a NUL byte or more than %d bytes", count+1, maxArrayLineBytes)
			}
			if err := visit(fmt.Sprintf("items[%d]", count), item); err != nil {
				return err
			}
		}
		switch err := lines.Err(); {
		case errors.Is(err, bufio.ErrTooLong):
			return invalid("item %d has more than %d bytes", count+1, maxItemBytes)
		case err != nil:
			return err
		case count < size:
			return invalid("has %d items, but the array has %d indexes", count, size)
		}
		return nil
	}
}
