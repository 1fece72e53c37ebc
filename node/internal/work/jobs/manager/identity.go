package manager

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"

	"holdfast/fsm"
	"holdfast/node/internal/storage/urlinput"
)

// This file decides whether a task of an earlier job did the work that a step asks for.

// work strips a spec of its limits, its placement and its place in a job. Every
// other field, including any that is added later, may change a result.
func work(spec *fsm.Spec) *fsm.Spec {
	w := *spec
	w.Shape = fsm.Shape{Volumes: spec.Shape.Volumes, Devices: spec.Shape.Devices, Gang: spec.Shape.Gang}
	w.Name, w.Element, w.Items, w.InputTimes, w.Resume = "", nil, nil, nil, false
	w.PIDs, w.OpenFiles, w.FileWatches, w.MaxCPUMillis, w.IO = 0, 0, 0, 0, nil
	w.DiskBytes, w.CPUTimeLimit, w.KillGrace, w.OutputLimitBytes, w.OnOutputLimit = 0, 0, 0, 0, 0
	w.TolerateLimits = false // see limitDifference
	w.KillBackground = false // AwaitBackground says what it led to
	w.StdinWithheld = false  // it only tells how the job was submitted
	if spec.Image != nil {
		w.Image = &fsm.Image{Digest: spec.Image.Digest}
	}
	if spec.OutputTo != nil {
		w.OutputTo = &fsm.OutputTo{URL: spec.OutputTo.URL}
	}
	if spec.Scratch != nil {
		w.Scratch = &fsm.Scratch{Target: spec.Scratch.Target}
	}
	w.Inputs = slices.Clone(spec.Inputs)
	for i, in := range w.Inputs {
		w.Inputs[i].Remote = urlinput.Content(in.Remote)
	}
	w.Secrets = nil
	for _, secret := range spec.Secrets { // the archive has no values
		w.Secrets = append(w.Secrets, fsm.Secret{Name: secret.Name})
	}
	return &w
}

// workDifference says how one result of work differs from an earlier one, or returns "".
func workDifference(now, earlier *fsm.Spec) string {
	switch {
	case reflect.DeepEqual(now, earlier):
		return ""
	case !slices.Equal(now.Command, earlier.Command):
		return "its command has changed"
	case !slices.Equal(now.Env, earlier.Env):
		return "its variables have changed"
	case !reflect.DeepEqual(now.Image, earlier.Image):
		return "its image has changed"
	case !reflect.DeepEqual(now.Save, earlier.Save):
		return "it starts from other files"
	case now.Shape.Devices != earlier.Shape.Devices:
		return "it has other devices"
	case now.Shape.Gang != earlier.Shape.Gang:
		return "its gang has changed"
	case !slices.Equal(now.Outputs, earlier.Outputs):
		return "it declares other outputs"
	case destinationOf(now) != destinationOf(earlier):
		return "its outputs go to another place"
	case !bytes.Equal(now.Stdin, earlier.Stdin) || now.StdinBlob != earlier.StdinBlob:
		return "its standard input has changed"
	}
	for i, in := range now.Inputs {
		if i >= len(earlier.Inputs) || !reflect.DeepEqual(in, earlier.Inputs[i]) {
			return fmt.Sprintf("its input %.100q has changed", in.Name)
		}
	}
	if len(now.Inputs) < len(earlier.Inputs) {
		return "it has fewer inputs"
	}
	return "its spec has changed"
}

// unseen names something that a task can read or change without the cluster's knowledge, or returns "".
func unseen(spec *fsm.Spec) string {
	switch {
	case len(spec.AllowHosts)+len(spec.Credentials) > 0:
		return "it reaches other hosts"
	case len(spec.Services) > 0:
		return "it uses a service"
	case len(spec.Mounts) > 0:
		return "it mounts a host path"
	case slices.ContainsFunc(spec.Shape.Volumes, func(v fsm.VolumeMount) bool { return v.Mode != fsm.VolumeReadOnly }):
		return "it has a writable volume"
	case len(spec.Secrets)+len(spec.UseSecrets) > 0:
		return "it reads secrets"
	}
	return ""
}

// readOnlyVolumes returns the volumes of which a task with a spec would read the present version.
func readOnlyVolumes(view fsm.View, spec *fsm.Spec) (volumes []fsm.Volume) {
	for _, mount := range spec.Shape.Volumes {
		if mount.Mode == fsm.VolumeReadOnly {
			v, _ := fsm.FindVolume(view, fsm.NamespaceName(spec.Shape.Namespace), mount.Name)
			v.Name = mount.Name // also if it was deleted meanwhile
			volumes = append(volumes, v)
		}
	}
	return volumes
}

// volumeDifference names a volume of which a task has read another version, or returns "".
// The times tell apart the versions of a volume that was created again or restored.
func volumeDifference(volumes []fsm.Volume, task *fsm.TaskView) string {
	for _, v := range volumes {
		read := task.Result != nil && slices.ContainsFunc(task.Result.Volumes, func(use fsm.VolumeUse) bool { return use.Name == v.Name && use.Read == v.Version })
		if !read || max(v.CreatedAt, v.UpdatedAt) > task.FinishedAt {
			return fmt.Sprintf("volume %s has changed", v.Name)
		}
	}
	return ""
}

// limitDifference says why a success may be incomplete under a limit that has since been raised, or returns "".
func limitDifference(now, before *fsm.Spec, result *fsm.AttemptResult) string {
	if result == nil {
		return ""
	}
	if result.Truncated && now.OutputLimitBytes != before.OutputLimitBytes {
		return "its log was cut, and its output limit has changed"
	}
	if why := raisedLimit(now, before, result); why != "" {
		return why
	}
	if result.Reached&fsm.ReachedResources != 0 && !now.TolerateLimits {
		return "it reached a limit, which it no longer tolerates"
	}
	if before.KillBackground && !now.KillBackground && result.Message != "" {
		return "it had a warning, and its background processes may no longer be killed"
	}
	// In a stored result from before 0.9.0, only this tells that one of a pipeline's processes was killed.
	limit := before.Shape.MemoryBytes
	warnedAtTheLimit := result.Message != "" && result.MemoryPeakBytes+result.FilesInMemory >= limit-limit/10
	if warnedAtTheLimit && now.Shape.MemoryBytes > limit {
		return "it had a warning at its memory limit, which has been raised"
	}
	return ""
}
