package bucketoutput

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"path"
	"slices"
	"strings"

	"holdfast/fsm"
)

// This file tells a task's user about the objects of earlier tasks.

const (
	// The search for leftovers lists this many objects beyond the task's own, and looks some of them up.
	maxListedOthers   = 3000
	maxLookedUpOthers = 64

	shownNames = 3
)

// sample is some objects of earlier tasks.
type sample struct {
	Count int        `cbor:"1,keyasint,omitempty"`
	Names []string   `cbor:"2,keyasint,omitempty"` // the first few
	Task  fsm.TaskID `cbor:"3,keyasint,omitempty"` // of the first
}

func sampleOf(name string, old found) sample { return sample{1, []string{name}, old.task} }

func merge(samples ...sample) (all sample) {
	for _, s := range samples {
		all.Count += s.Count
		all.Names = append(all.Names, s.Names[:min(len(s.Names), shownNames-len(all.Names))]...)
		all.Task = cmp.Or(all.Task, s.Task)
	}
	return all
}

func (s sample) String() string {
	var names []string
	for _, name := range s.Names {
		names = append(names, fmt.Sprintf("%.60q", name))
	}
	names[0] += " of task " + s.Task.String()
	text := strings.Join(names, ", ")
	if s.Count > len(names) {
		text += fmt.Sprintf(" and %d more", s.Count-len(names))
	}
	return text
}

// nameHash lets all of a task's names fit in one call.
func nameHash(name string) uint64 {
	hash := fnv.New64a()
	hash.Write([]byte(name))
	return hash.Sum64()
}

type finishRequest struct {
	Search  bool     `cbor:"1,keyasint,omitempty"` // for leftovers
	Written []uint64 `cbor:"2,keyasint,omitempty"` // by nameHash
}

// finish releases the directory, and returns a note for the user or "".
func (d *destination) finish(ctx context.Context, req finishRequest) (note string, _ error) {
	if req.Search {
		left, complete, err := d.findLeftovers(ctx, req.Written)
		switch {
		case err != nil:
			note = "the bucket could not be searched for what an earlier run has left: " + explain(err, d.task.Spec.OutputTo.Access)
		case left.Count > 0 && complete:
			note = fmt.Sprintf("%.100s also has earlier results, which its manifest does not list: %s", d.url, left)
		case left.Count > 0:
			note = fmt.Sprintf("%.100s also has earlier results, which its manifest does not list: at least %s", d.url, left)
		}
	}
	return note, d.release(ctx)
}

// findLeftovers looks for what earlier tasks of the namespace wrote as their own result in this directory.
func (d *destination) findLeftovers(ctx context.Context, written []uint64) (left sample, complete bool, _ error) {
	slices.Sort(written)
	var names []string
	var nested string // the latest directory with a manifest of its own, whose name sorts before most others
	complete, err := d.list(ctx, "", len(written)+maxListedOthers, func(name, _ string) {
		_, isOwn := slices.BinarySearch(written, nameHash(name))
		isNested := nested != "" && strings.HasPrefix(name, nested)
		switch dir, base := path.Split(name); {
		case isOwn, isNested:
		case base == ManifestName:
			nested = dir
		case len(names) < maxLookedUpOthers && checkName(d.url, name) == nil:
			names = append(names, name)
		}
	})
	if err != nil {
		return left, false, err
	}
	samples := make([]sample, len(names))
	err = d.forEach(ctx, len(names), requestTimeout, func(ctx context.Context, i int) error {
		old, err := d.lookUp(ctx, names[i])
		if d.isLeftover(names[i], old) {
			samples[i] = sampleOf(names[i], old)
		}
		return err
	})
	return merge(samples...), complete && len(names) < maxLookedUpOthers, err
}

func (d *destination) isLeftover(name string, old found) bool {
	if old.owner == (owner{}) {
		return old.batch != ""
	}
	ofThisDirectory := old.owner.namespace == d.namespace && old.owner.depth == strings.Count(name, "/")
	return ofThisDirectory && d.writer().otherSteps[old.owner.step] == nil
}
