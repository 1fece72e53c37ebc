package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workdir"
)

// An array's items are stored like its lines, as one JSON record each. Their inputs are too
// many to list in the state, so the collector cannot see them. Instead a few blobs list all
// their chunks and keep those, and further records say which chunks make up each input.

// maxContentBlobs bounds fsm.Items.Content, which each of the array's tasks carries.
const maxContentBlobs = 32

// Item is what one task of an array gets beside its line.
type Item struct {
	Values map[string]string `json:"v,omitempty"`
	Inputs []ItemInput       `json:"i,omitempty"`
	// Inherited has a derived row's columns outside its key. They choose its partners, and set no variables.
	Inherited map[string]string `json:"h,omitempty"`
}

// Columns returns a new map of the item's own and inherited values.
func (i Item) Columns() map[string]string {
	columns := make(map[string]string, len(i.Values)+len(i.Inherited))
	maps.Copy(columns, i.Inherited)
	maps.Copy(columns, i.Values)
	return columns
}

// ItemInput is an input of an Item.
type ItemInput struct {
	Name    string `json:"n"`
	Blob    string `json:"b"`
	Archive bool   `json:"a,omitempty"`
	Mode    uint32 `json:"m,omitempty"`
	ModTime int64  `json:"t,omitempty"`
	// ChunksAt is the record with the chunks of Blob, or 0 if it is a chunk itself. StoreItems sets it.
	ChunksAt int `json:"c,omitempty"`
	// Part is set if Blob is a bundle of small inputs.
	Part client.BlobPart `json:"p,omitzero"`
	// Remote is set if the input names a URL; see fsm.Input.
	Remote *fsm.Remote `json:"r,omitempty"`
	// PartDigest identifies the part's content in any bundle. StoreItems sets it.
	PartDigest string `json:"d,omitempty"`
}

// InputsFromItems gives an array's task the files of its item.
var InputsFromItems = workdir.DefineInputs("items", workdir.InputSource{
	Applies: func(spec *fsm.Spec) bool {
		return spec.Items != nil && len(spec.Items.Content)+len(spec.Items.Access) > 0
	},
	Listed: itemInputs,
})

// StoreItems stores an array's items, for fsm.Spec.Items. produce must add count of them.
func StoreItems(ctx context.Context, h *feature.Host, namespace string, count int, produce func(add func(Item) error) error) (*fsm.Items, error) {
	content := itemContent{host: h, store: blobs.Feature.Of(h), namespace: namespace, firstRecord: count, chunksAt: map[string]int{}}
	records, err := StreamLines(ctx, h, namespace, func(addRecord func(string) error) error {
		err := produce(func(item Item) error {
			if err := content.add(ctx, item.Inputs); err != nil {
				return err
			}
			return addRecord(encodeRecord(item))
		})
		for i := 0; err == nil && i < len(content.records); i++ {
			err = addRecord(content.records[i])
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	stored := &fsm.Items{Records: records}
	stored.Content, err = listChunks(ctx, content.store, namespace, content.chunks)
	return stored, err
}

// itemContent collects the chunks of the items' inputs.
type itemContent struct {
	host        *feature.Host
	store       *blobs.Store
	namespace   string
	firstRecord int // the position of records[0]

	chunks   []string
	records  []string
	chunksAt map[string]int // by blob
}

// add sets the inputs' ChunksAt and PartDigest.
func (c *itemContent) add(ctx context.Context, inputs []ItemInput) error {
	for i, in := range inputs {
		if in.Blob == "" { // it names a URL
			continue
		}
		if _, known := c.chunksAt[in.Blob]; !known {
			b, err := c.store.Stat(ctx, c.namespace, in.Blob)
			if err != nil {
				return err
			}
			chunks := slices.Collect(b.Chunks())
			c.chunks = append(c.chunks, chunks...)
			c.chunksAt[in.Blob] = 0
			if len(chunks) > 1 {
				c.chunksAt[in.Blob] = c.firstRecord + len(c.records)
				c.records = append(c.records, encodeRecord(chunks))
			}
		}
		inputs[i].ChunksAt = c.chunksAt[in.Blob]
		if in.Part.Size > 0 && inputs[i].ChunksAt != 0 { // only its chunks would be kept
			return pipeline.Errorf(client.CodeInvalid, "input %.100q is a part, so its blob must be a single chunk", in.Name)
		}
		if in.Part.Size > 0 {
			data, err := readPart(ctx, c.host, c.namespace, in)
			if err != nil {
				return err
			}
			inputs[i].PartDigest = blob.ChunkOf(data).Digest
		}
		if len(c.chunks) > maxContentBlobs*blob.MaxChunks {
			return pipeline.Errorf(client.CodeTooLarge, "the items' inputs have more than %d chunks: split the array", maxContentBlobs*blob.MaxChunks)
		}
	}
	return nil
}

func encodeRecord(record any) string {
	text, _ := json.Marshal(record) // only strings and numbers
	return string(text)
}

// listChunks returns the digests of new blobs that together consist of some chunks.
func listChunks(ctx context.Context, store *blobs.Store, namespace string, digests []string) (lists []string, err error) {
	slices.Sort(digests)
	for group := range slices.Chunk(slices.Compact(digests), blob.MaxChunks) {
		chunks := make([]blob.Chunk, len(group))
		for i, digest := range group {
			chunks[i].Digest = digest
		}
		list, err := store.Compose(ctx, namespace, chunks)
		if err != nil {
			return nil, err
		}
		lists = append(lists, list.Digest)
	}
	return lists, nil
}

// readRecord decodes one record of a task's array.
func readRecord(ctx context.Context, h *feature.Host, task *attempt.Task, index int, into any) error {
	return decodeRecord(ctx, h, task.Namespace(), task.Spec.Items.Records, index, into)
}

func decodeRecord(ctx context.Context, h *feature.Host, namespace, records string, index int, into any) error {
	record, err := readLine(ctx, h, namespace, records, index)
	if err != nil {
		return err
	}
	if json.Unmarshal([]byte(record), into) != nil {
		return rpc.Errorf(rpc.CodeInvalid, "record %d of the array's items is damaged", index)
	}
	return nil
}

func readItem(ctx context.Context, h *feature.Host, task *attempt.Task) (item Item, err error) {
	if task.Spec.Items == nil || task.Spec.Element == nil {
		return item, rpc.Errorf(rpc.CodeInvalid, "task %s is not an item of an array", task.ID)
	}
	err = readRecord(ctx, h, task, task.Spec.Element.Position, &item)
	return item, err
}

func itemInputs(ctx context.Context, h *feature.Host, task *attempt.Task) ([]workdir.Input, error) {
	item, err := readItem(ctx, h, task)
	if err != nil {
		return nil, err
	}
	inputs := make([]workdir.Input, len(item.Inputs))
	for i, in := range item.Inputs {
		inputs[i].Input = fsm.Input{Name: in.Name, Blob: in.Blob, Archive: in.Archive, Mode: in.Mode, Remote: in.Remote}
		inputs[i].ModTime = in.ModTime
		switch {
		case in.Part.Size > 0:
			inputs[i].Data, err = readPart(ctx, h, task.Namespace(), in)
		case in.ChunksAt != 0:
			err = readRecord(ctx, h, task, in.ChunksAt, &inputs[i].Chunks)
		}
		if err != nil {
			return nil, err
		}
	}
	return inputs, nil
}

// variable is an entry of a task's environment. A message cannot hold a map of this size.
type variable struct {
	Name  string `cbor:"1,keyasint"`
	Value string `cbor:"2,keyasint"`
}

var fetchItemVariables = attempt.DefineLookup("jobs.item", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) ([]variable, error) {
	item, err := readItem(ctx, h, task)
	if err != nil {
		return nil, blobs.AttemptError(err)
	}
	var variables []variable
	for _, name := range slices.Sorted(maps.Keys(item.Values)) {
		variables = append(variables, variable{"HOLDFAST_ROW_" + name, item.Values[name]})
	}
	if len(item.Inputs) > 0 {
		variables = append(variables, variable{"HOLDFAST_ARRAY_INPUT", item.Inputs[0].Name})
	}
	step, err := findStep(h.State.View(), task.Shape.Namespace, task.Shape.Step)
	if err != nil || !step.HasKeys() {
		return variables, err
	}
	key, err := ElementKey(ctx, h, task.Namespace(), step, task.Spec.Element.Position)
	if err != nil {
		return nil, blobs.AttemptError(err)
	}
	return append(variables, variable{"HOLDFAST_ARRAY_INDEX", strconv.FormatInt(key.Index(), 10)}), nil
})

// ItemHook sets the variables of an array's item.
func ItemHook(ctx context.Context, a *attempt.Attempt) error {
	if a.Spec.Items == nil {
		return nil
	}
	variables, err := fetchItemVariables.Call(ctx, a, struct{}{})
	if err != nil {
		return fmt.Errorf("read the array's item: %w", err)
	}
	for _, v := range variables {
		a.SetEnv(v.Name, v.Value)
	}
	return nil
}
