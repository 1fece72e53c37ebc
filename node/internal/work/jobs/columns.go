package jobs

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"maps"
	"slices"
	"strings"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/storage/blobs"
)

// Columns returns the names of the values of a step's first item, in lower case and sorted, or nil
// if that cannot be read. Unlike Elements.Read, it waits for no other reader, so it ends with ctx.
func Columns(ctx context.Context, h *feature.Host, namespace string, step *fsm.StepPlan) []string {
	records := ElementsOf(step).records
	key := namespace + "/" + records
	if _, stored := fsm.Blobs.Get(h.State, key); !stored {
		return nil
	}
	cache := Feature.Of(h).columns
	if columns, known := cache.Get(key); known {
		return columns
	}
	r, err := blobs.Feature.Of(h).Open(ctx, namespace, records, 0)
	if err != nil {
		return nil
	}
	record, err := bufio.NewReader(r).ReadString(0)
	if err != nil && err != io.EOF {
		return nil
	}
	var item Item
	_ = json.Unmarshal([]byte(strings.TrimSuffix(record, "\x00")), &item) // its task reports a damaged one
	columns := slices.Sorted(maps.Keys(item.Values))
	for i, name := range columns {
		columns[i] = strings.ToLower(name)
	}
	cache.Add(key, columns)
	return columns
}
