package bucketoutput

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/storage/urlinput"
)

// This file tells a job's submitter about the directories of tasks that an earlier job had, and this one lacks.

// maxListedDirs bounds the listing of an array's destination.
const maxListedDirs = 20_000

// OtherDirs returns a warning, or "", about the results below an array's output_to that none of its
// tasks will replace. ownDirs visits the directories of those tasks.
func (s *Service) OtherDirs(ctx context.Context, c *pipeline.Caller, plan *fsm.JobPlan, step int, ownDirs func(visit func(string)) error) string {
	to, name := plan.Steps[step].Template().OutputTo, plan.Steps[step].Name
	if to == nil || len(plan.Steps[step].Array) == 0 || urlinput.PermitRead(urlinput.CallersReadRule(s.host, c), &fsm.Remote{URL: to.URL}) != nil {
		return ""
	}
	var others sample
	var complete bool
	d, err := s.open(urlinput.Reader{Namespace: c.Namespace, Principal: c.Principal, Purpose: "a submission"}, to.Access, to.URL)
	if err == nil {
		others, complete, err = d.findOtherDirs(ctx, plan, step, ownDirs)
	}
	switch {
	case err != nil:
		return fmt.Sprintf("%.100s could not be searched for the results of tasks that step %s no longer has: %s", to.URL, name, explain(err, to.Access))
	case others.Count == 0:
		return ""
	case complete:
		return fmt.Sprintf("%.100s also has earlier results for which step %s has no task, and which stay: %s", to.URL, name, others)
	}
	return fmt.Sprintf("%.100s also has earlier results for which step %s has no task, and which stay: at least %s", to.URL, name, others)
}

func (d *directory) findOtherDirs(ctx context.Context, plan *fsm.JobPlan, step int, ownDirs func(visit func(string)) error) (others sample, complete bool, _ error) {
	dirs, complete, err := d.listDirs(ctx)
	if err == nil && len(dirs) > 0 {
		err = ownDirs(func(name string) { delete(dirs, name+"/") })
	}
	if err != nil {
		return others, false, err
	}
	names := slices.Sorted(maps.Keys(dirs))
	names = names[:min(len(names), maxLookedUpOthers)]
	ofOtherStep := map[string]bool{}
	for i := range plan.Steps {
		ofOtherStep[shortDigest(plan.Steps[i].Name)] = i != step && destinationOf(&plan.Steps[i]) != ""
	}
	samples := make([]sample, len(names))
	err = d.forEach(ctx, len(names), requestTimeout, func(ctx context.Context, i int) error {
		manifest, err := d.lookUp(ctx, names[i]+ManifestName)
		isOurs := manifest.owner == owner{} || manifest.owner.namespace == d.namespace && manifest.owner.job != noJob
		if manifest.batch != "" && isOurs && !ofOtherStep[manifest.owner.step] {
			samples[i] = sampleOf(names[i], manifest)
		}
		return err
	})
	return merge(samples...), complete && len(names) == len(dirs), err
}

// listDirs returns names that end with a slash.
func (d *directory) listDirs(ctx context.Context) (map[string]bool, bool, error) {
	dirs, listed := map[string]bool{}, 0
	err := d.inputs.AsListing(ctx, d.namespace, func(ctx context.Context) error {
		return d.bucket.WalkLevel(ctx, d.prefix, func(info minio.ObjectInfo) error {
			name := strings.TrimPrefix(info.Key, d.prefix)
			if strings.HasSuffix(name, "/") && checkName(d.url, name+ManifestName) == nil {
				dirs[name] = true
			}
			listed++
			if listed == maxListedDirs {
				return errEnough
			}
			return nil
		})
	})
	if errors.Is(err, errEnough) {
		return dirs, false, nil
	}
	return dirs, true, err
}
