package bucketoutput

import (
	"context"
	"strings"

	"holdfast/fsm"
)

// This file finds the copies of unchanged inputs that were made from an earlier version of their input.

// sourceOf returns a digest of the inputs that can have put a file into the working directory.
func sourceOf(spec *fsm.Spec, name string) string {
	var parts []any
	for _, in := range spec.Inputs {
		if in.Name != "." && !strings.HasPrefix(name+"/", in.Name+"/") {
			continue
		}
		parts = append(parts, in.Name, in.Blob, uint64(in.Task))
		if in.Remote != nil {
			parts = append(parts, in.Remote.URL, in.Remote.Version)
		}
	}
	if spec.Save != nil {
		parts = append(parts, spec.Save.Blob)
	}
	return shortDigest(parts...)
}

// isOutdatedCopy is false for a result, which an unchanged input must never replace.
func (d *destination) isOutdatedCopy(name string, old found) bool {
	return old.kind == kindUnchangedInput && old.owner.namespace == d.task.Namespace() && old.source != sourceOf(&d.task.Spec, name)
}

// outdatedSources looks at a few listed objects of each source, since every call of a large map has the same inputs.
func (d *destination) outdatedSources(ctx context.Context, req []checkedName, listed map[string]bool) (map[string]bool, error) {
	var names []string
	taken := map[string]int{}
	for _, checked := range req {
		if !checked.IsUnchanged || !listed[checked.Name] {
			continue
		}
		if source := sourceOf(&d.task.Spec, checked.Name); taken[source] < fewNames {
			taken[source]++
			names = append(names, checked.Name)
		}
	}
	objects := make([]found, len(names))
	err := d.forEach(ctx, len(names), requestTimeout, func(ctx context.Context, i int) (err error) {
		objects[i], err = d.lookUp(ctx, names[i])
		return err
	})
	outdated := map[string]bool{}
	for i, name := range names {
		if d.isOutdatedCopy(name, objects[i]) {
			outdated[sourceOf(&d.task.Spec, name)] = true
		}
	}
	return outdated, err
}
