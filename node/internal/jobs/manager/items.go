package manager

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/lazyregexp"
	"holdfast/fsm"
	"holdfast/node/internal/jobs"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/taskspec"
)

const (
	itemsLevel = 4

	maxItemInputs = 64
	maxItemValues = 256
	// maxItemValueBytes is for all of an item's values, which share the environment with the spec's.
	maxItemValueBytes = 32 << 10
)

var itemValueName = lazyregexp.New(`^[A-Z0-9_]{1,64}$`)

// linesFromItems gives a step with items their lines, which make it an array.
func linesFromItems(step *client.StepSpec, f *problem.Faults) {
	switch {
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

// planItems checks and stores a step's items, and adds them to its spec.
func (m *Manager) planItems(ctx context.Context, step *client.StepSpec, plan *fsm.StepPlan, prefix string) error {
	if !slices.ContainsFunc(step.Items, func(item client.Item) bool { return len(item.Values)+len(item.Inputs) > 0 }) {
		return nil
	}
	if p := problem.FromResult(m.Host.State.RequireLevel(itemsLevel, "an array with values or inputs for each item")); p != nil {
		return p
	}
	spec := plan.Template()
	items := make([]jobs.Item, len(step.Items))
	f := &problem.Faults{Prefix: prefix}
	for i, item := range step.Items {
		items[i] = convertItem(item, spec, fmt.Sprintf("items[%d]", i), f)
	}
	if slices.ContainsFunc(items, func(item jobs.Item) bool { return len(item.Inputs) > 0 }) {
		taskspec.CheckWorkDirIsFree(spec, f)
	}
	if p := f.Problem(); p != nil {
		return p
	}
	needSharing, p := m.tallyItems(spec, items, prefix)
	if p != nil {
		return p
	}
	var err error
	if spec.Items, err = jobs.StoreItems(ctx, m.Host, fsm.NamespaceName(spec.Shape.Namespace), items); err != nil {
		return err
	}
	spec.Items.NeedSharing = needSharing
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
		at := fmt.Sprintf("%m.inputs[%d]", at, i)
		input := taskspec.ConvertInput(in, at, f)
		if input.Task != 0 {
			f.Add(at+".task", "an item cannot take a task's outputs: use after_each with inputs_from")
		}
		collides := func(o fsm.Input) bool { return o.Name == input.Name && !(o.Archive && input.Archive) }
		if slices.ContainsFunc(spec.Inputs, collides) || slices.ContainsFunc(own, collides) {
			f.Add(at, "two inputs are named %q", input.Name)
		}
		own = append(own, input)
		converted := jobs.ItemInput{Name: input.Name, Blob: input.Blob, Archive: input.Archive, Mode: input.Mode}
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

// tallyItems refuses an item whose inputs are missing, or do not fit beside the step's.
func (m *Manager) tallyItems(spec *fsm.Spec, items []jobs.Item, prefix string) (needSharing bool, p *problem.Error) {
	common, p := m.Specs.TallyInputs(spec, prefix)
	if p != nil {
		return false, p
	}
	namespace := fsm.NamespaceName(spec.Shape.Namespace)
	for i, item := range items {
		tally := common
		for n, in := range item.Inputs {
			if p := m.Specs.CountBlob(namespace, in.Blob, fmt.Sprintf("%sitems[%d].inputs[%d]", prefix, i, n), tally.Add); p != nil {
				return false, p
			}
		}
		needSharing = needSharing || tally.NeedsSharing()
	}
	return needSharing, nil
}
