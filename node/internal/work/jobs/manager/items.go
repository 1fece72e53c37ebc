package manager

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/urlinput"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/taskspec"
)

const (
	maxItemInputs = 64
	maxItemValues = 256
	// maxItemValueBytes is for all of an item's values, which share the environment with the spec's.
	maxItemValueBytes = 32 << 10
)

var itemValueName = lazyregexp.New(`^[A-Z0-9_]{1,64}$`)

// linesFromItems gives a step with items their lines, which make it an array.
func linesFromItems(step *client.StepSpec, f *problem.Faults) {
	switch {
	case step.ItemsBlob != "" && (step.Array == "" || step.Items != nil):
		f.Add("items_blob", "needs an array with an index for each item, and cannot be combined with items")
	case step.Items == nil:
	case step.Lines != nil || step.Array != "":
		f.Add("items", "cannot be combined with array or lines")
	case len(step.Items) == 0:
		f.Add("items", "is empty")
	default:
		step.Lines = make([]string, len(step.Items))
		for i, item := range step.Items {
			step.Lines[i] = item.Line
		}
	}
}

// itemSource calls visit with each of a step's items, until it returns an error.
type itemSource func(visit func(at string, item client.Item) error) error

// inlineItems visits items as inOrder would list them.
func inlineItems(items []client.Item, order []int) itemSource {
	return func(visit func(string, client.Item) error) error {
		for i := range items {
			if order != nil {
				i = order[i]
			}
			if err := visit(fmt.Sprintf("items[%d]", i), items[i]); err != nil {
				return err
			}
		}
		return nil
	}
}

// stepItems is inlineItems for a step that may have only lines.
func stepItems(step *client.StepSpec, order []int) itemSource {
	if step.Items != nil {
		return inlineItems(step.Items, order)
	}
	return func(visit func(string, client.Item) error) error {
		for _, line := range inOrder(step.Lines, order) {
			if err := visit("lines", client.Item{Line: line}); err != nil {
				return err
			}
		}
		return nil
	}
}

// planItems checks and stores a step's items, and adds them to its spec.
func (m *Manager) planItems(ctx context.Context, c *pipeline.Caller, pinner jobPinner, step *client.StepSpec, order []int, plan *fsm.StepPlan, prefix string) error {
	if !slices.ContainsFunc(step.Items, hasContent) && !plan.HasKeys() {
		return nil
	}
	items := m.withKeyValues(ctx, c.Namespace, plan, stepItems(step, order))
	found, err := m.checkItems(ctx, c, pinner, items, plan.Template(), prefix)
	if err != nil {
		return err
	}
	return m.storeItems(ctx, items, found, plan, prefix)
}

func hasContent(item client.Item) bool { return len(item.Values)+len(item.Inputs) > 0 }

// itemSummary is what checkItems finds.
type itemSummary struct {
	count       int
	hasContent  bool
	needSharing bool
	derived     bool // their values outside the key are inherited

	hasURLs bool
	pinner  *urlinput.Pinner // nil until they have been looked up
	access  []fsm.RemoteAccess
}

// checkItems also refuses an item whose inputs are missing, or do not fit beside the step's.
func (m *Manager) checkItems(ctx context.Context, c *pipeline.Caller, pinner jobPinner, items itemSource, spec *fsm.Spec, prefix string) (itemSummary, error) {
	found, err := m.summarizeItems(c, nil, items, spec, prefix)
	if err != nil || !found.hasURLs {
		return found, err
	}
	if err := lookUpItems(ctx, pinner(), items, prefix); err != nil {
		return found, err
	}
	return m.summarizeItems(c, pinner(), items, spec, prefix) // now with their sizes
}

// summarizeItems is one pass of checkItems. Without a pinner, URLs count as empty.
func (m *Manager) summarizeItems(c *pipeline.Caller, pinner *urlinput.Pinner, items itemSource, spec *fsm.Spec, prefix string) (itemSummary, error) {
	found := itemSummary{pinner: pinner}
	common, misfit := m.Specs.TallyInputs(spec, prefix)
	namespace := fsm.NamespaceName(spec.Shape.Namespace)
	f := &problem.Faults{Prefix: prefix}
	hasInputs := false
	guard := taskspec.GuardDigests(m.Host.State, m.Host.Pipeline, c)
	err := items(func(at string, item client.Item) error {
		found.count++
		found.hasContent = found.hasContent || hasContent(item)
		hasInputs = hasInputs || len(item.Inputs) > 0
		tally := common
		converted := convertItem(item, spec, at, f)
		if err := found.pinItem(converted, prefix+at); err != nil {
			return err
		}
		for n, in := range converted.Inputs {
			if err := guard.Check(in.Blob); err != nil {
				return err
			}
			if misfit == nil {
				misfit = m.countItemInput(namespace, in, fmt.Sprintf("%s%s.inputs[%d]", prefix, at, n), &tally)
			}
		}
		found.needSharing = found.needSharing || tally.NeedsSharing()
		return nil
	})
	if err != nil {
		return found, err
	}
	if hasInputs {
		taskspec.CheckWorkDirIsFree(spec, f)
	}
	if p := cmp.Or(f.Problem(), misfit); p != nil {
		return found, p
	}
	return found, nil
}

// countItemInput adds an input to a tally, and refuses a part that its blob does not have.
func (m *Manager) countItemInput(namespace string, in jobs.ItemInput, at string, tally *client.InputTally) *problem.Error {
	if in.Remote != nil {
		return taskspec.CountRemote(in.Remote, at, tally)
	}
	part := in.Part
	if part == (client.BlobPart{}) {
		return m.Specs.CountBlob(namespace, in.Blob, at, tally.Add)
	}
	return m.Specs.CountBlob(namespace, in.Blob, at, func(blobSize int64) error {
		switch {
		case part.Size < 1 || part.Size > client.MaxPartBytes || blobSize > blob.MaxChunkBytes:
			return fmt.Errorf("a part has 1 to %d bytes, and its blob at most %d", client.MaxPartBytes, blob.MaxChunkBytes)
		case part.Offset < 0 || part.Offset > blobSize-part.Size:
			return fmt.Errorf("the part lies outside its blob of %d bytes", blobSize)
		}
		return tally.Copy(part.Size)
	})
}

// storeItems is for items that have passed checkItems.
func (m *Manager) storeItems(ctx context.Context, items itemSource, found itemSummary, plan *fsm.StepPlan, prefix string) (err error) {
	spec := plan.Template()
	spec.Items, err = jobs.StoreItems(ctx, m.Host, fsm.NamespaceName(spec.Shape.Namespace), found.count, func(add func(jobs.Item) error) error {
		return items(func(at string, item client.Item) error {
			converted := convertItem(item, spec, at, new(problem.Faults))
			if err := found.pinItem(converted, prefix+at); err != nil {
				return err
			}
			if found.derived {
				converted.Values, converted.Inherited = splitByKey(converted.Values, plan.KeyColumns)
			}
			return add(converted)
		})
	})
	if err != nil {
		return err
	}
	spec.Items.NeedSharing = found.needSharing
	spec.Items.Access = found.access
	if p := taskspec.DeriveNeeds(m.Specs, "", spec, prefix); p != nil {
		return p
	}
	sub, p := taskspec.Encode(spec)
	if p != nil {
		return p
	}
	plan.Spec = sub.Spec
	return nil
}

func convertItem(item client.Item, spec *fsm.Spec, at string, f *problem.Faults) jobs.Item {
	checkItemValues(item.Values, at+".values", f)
	out := jobs.Item{Values: item.Values}
	if len(item.Inputs) > maxItemInputs {
		f.Add(at+".inputs", "an item has at most %d inputs: put the files in a directory", maxItemInputs)
		return out
	}
	var own []fsm.Input
	for i, in := range item.Inputs {
		at := fmt.Sprintf("%s.inputs[%d]", at, i)
		input := taskspec.ConvertInput(in, at, f)
		if input.Task != 0 {
			f.Add(at+".task", "an item cannot take a task's outputs: use after_each with inputs_from")
		}
		collides := func(o fsm.Input) bool { return o.Name == input.Name && !(o.Archive && input.Archive) }
		if slices.ContainsFunc(spec.Inputs, collides) || slices.ContainsFunc(own, collides) {
			f.Add(at, "two inputs are named %q", input.Name)
		}
		own = append(own, input)
		converted := jobs.ItemInput{Name: input.Name, Blob: input.Blob, Archive: input.Archive, Mode: input.Mode, Part: in.Part, Remote: input.Remote}
		if in.URL != "" && in.Part != (client.BlobPart{}) {
			f.Add(at+".part", "applies only to a blob")
		}
		if in.ModTime != "" {
			modTime, err := time.Parse(time.RFC3339Nano, in.ModTime)
			if err != nil || input.Archive {
				f.Add(at+".mod_time", "must be the RFC 3339 time of a single file")
			}
			converted.ModTime = modTime.UnixNano()
		}
		out.Inputs = append(out.Inputs, converted)
	}
	return out
}

func checkItemValues(values map[string]string, at string, f *problem.Faults) {
	total := 0
	for _, name := range slices.Sorted(maps.Keys(values)) {
		total += len(name) + len(values[name])
		if !itemValueName.MatchString(name) {
			f.Add(at, "%.70q is not a name: use 1 to 64 of A-Z, 0-9 and _", name)
		}
		if strings.Contains(values[name], "\x00") {
			f.Add(at, "%.70s has a NUL byte", name)
		}
	}
	if len(values) > maxItemValues || total > maxItemValueBytes {
		f.Add(at, "an item has at most %d values, of %d KiB in all", maxItemValues, maxItemValueBytes>>10)
	}
}
