package taskspec

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/urlinput"
	"holdfast/node/internal/storage/workdir"
)

const (
	maxInputs    = 1024
	maxOutputs   = 64
	MinDiskBytes = workdir.MinDiskBytes
)

func ConvertFiles(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	if len(t.Inputs) > maxInputs || max(len(t.Outputs), len(t.OptionalOutputs)) > maxOutputs {
		f.Add("inputs", "a task has at most %d inputs and %d outputs: put the files in a directory", maxInputs, maxOutputs)
		return
	}
	for i, in := range t.Inputs {
		at := fmt.Sprintf("inputs[%d]", i)
		input := ConvertInput(in, at, f)
		if in.Part != (client.BlobPart{}) {
			f.Add(at+".part", "applies only to the inputs of an array's items")
		}
		if slices.ContainsFunc(spec.Inputs, func(o fsm.Input) bool { return o.Name == input.Name && !(o.Archive && input.Archive) }) {
			f.Add(at, "two inputs are named %q", input.Name)
		}
		spec.Inputs = append(spec.Inputs, input)
		if in.ModTime != "" {
			modTime, err := time.Parse(time.RFC3339Nano, in.ModTime)
			if err != nil || input.Archive {
				f.Add(at+".mod_time", "must be the RFC 3339 time of a single file")
			}
			spec.InputTimes = append(append(spec.InputTimes, make([]int64, i-len(spec.InputTimes))...), modTime.UnixNano())
		}
	}
	outputs := slices.Clip(t.Outputs)
	for _, output := range t.OptionalOutputs {
		if spec.OptionalOutputs = append(spec.OptionalOutputs, path.Clean(output)); !slices.ContainsFunc(outputs, func(o string) bool { return path.Clean(o) == path.Clean(output) }) {
			outputs = append(outputs, output)
		}
	}
	for i, output := range outputs {
		at, name := fmt.Sprintf("outputs[%d]", i), path.Clean(output)
		if client.IsURL(output) {
			f.Add(at, "%.200q is a URL: name a path in the working directory, and give the bucket in output_to", output)
		} else if output == "" || !blob.ValidName(name) {
			f.Add(at, "%.200q must be a relative path inside the working directory", output)
		}
		if _, err := blob.Matcher(name); err != nil {
			f.Add(at, "%s", err)
		}
		for _, other := range spec.Outputs {
			if other = path.Clean(other); blob.Within(name, other) || blob.Within(other, name) {
				f.Add(at, "%.200q overlaps %.200q", name, other)
			}
		}
		if strings.HasSuffix(output, "/") {
			name += "/"
		}
		spec.Outputs = append(spec.Outputs, name)
	}
	if spec.DiskBytes = t.DiskBytes; t.DiskBytes != 0 && t.DiskBytes < MinDiskBytes {
		f.Add("disk_bytes", "must be at least %d MiB", MinDiskBytes>>20)
	}
	spec.StdinBlob = t.StdinBlob
	if t.StdinBlob == withheldContent {
		f.Add("stdin_blob", withheldAdvice)
	} else if t.StdinBlob != "" && (len(spec.Stdin) > 0 || !fsm.ValidDigest(t.StdinBlob)) {
		f.Add("stdin_blob", "must be a blob's digest, and cannot be combined with stdin")
	}
	if workdir.Needed(spec) {
		CheckWorkDirIsFree(spec, f)
	}
}

func ConvertInput(in client.Input, at string, f *problem.Faults) fsm.Input {
	var remote *fsm.Remote
	var err error
	if in.URL != "" {
		remote, err = CompleteURLInput(&in)
	}
	out := fsm.Input{Name: path.Clean(in.Name), Blob: in.Blob, Archive: in.Archive || in.Task != "", Remote: remote}
	switch {
	case err != nil:
		f.Add(at+".url", "%s", err)
	case in.Path != "":
		f.Add(at+".path", "is a path on the client: upload it first and give its digest in blob")
	case in.URL != "" && in.Blob+in.Task != "", in.URL == "" && (in.Blob == "") == (in.Task == ""):
		f.Add(at, "needs exactly one of path, url, blob and task")
	case in.URL == "" && in.Version != "":
		f.Add(at+".version", "applies only to a url")
	case !blob.ValidName(out.Name) || out.Name == "." && !out.Archive:
		f.Add(at+".name", "%.200q must be a relative path inside the working directory", in.Name)
	case in.Task != "":
		if out.Task, err = fsm.ParseTaskID(in.Task); err != nil {
			f.Add(at+".task", "%s", err)
		}
	case in.Blob == withheldContent:
		f.Add(at+".blob", withheldAdvice)
	case in.URL == "" && !fsm.ValidDigest(in.Blob):
		f.Add(at+".blob", "must be 64 lower-case hex digits")
	}
	if in.Mode != "" {
		mode, err := strconv.ParseUint(in.Mode, 8, 9)
		if out.Mode = uint32(mode); err != nil || out.Archive {
			f.Add(at+".mode", "must be the octal permissions of a single file, such as 755")
		}
	}
	return out
}

func admitFiles(s *Admitter, _ string, spec *fsm.Spec, prefix string) *problem.Error {
	if len(spec.Inputs) == 0 && spec.StdinBlob == "" && spec.DiskBytes == 0 {
		return nil
	}
	if limit := blobs.MaxDisk(s.Host.State); spec.DiskBytes > limit {
		return problem.InvalidAt(prefix+"disk_bytes", "exceeds the %d MiB that the setting storage.max_disk allows", limit>>20)
	}
	_, p := s.TallyInputs(spec, prefix)
	return p
}

func ShowFiles(spec *fsm.Spec, t *client.TaskSpec) {
	t.Outputs, t.DiskBytes, t.StdinBlob = spec.Outputs, spec.DiskBytes, spec.StdinBlob
	t.OptionalOutputs = spec.OptionalOutputs
	for i, in := range spec.Inputs {
		shown := client.Input{Name: in.Name, Blob: in.Blob, Archive: in.Archive}
		if i < len(spec.InputTimes) && spec.InputTimes[i] != 0 {
			shown.ModTime = display.Time(spec.InputTimes[i]).Format(time.RFC3339Nano)
		}
		if in.Remote != nil {
			shown.URL, shown.Version, shown.Blob = urlinput.Text(in.Remote), in.Remote.Version, ""
		}
		if in.Task != 0 {
			shown.Task = in.Task.String()
		}
		if in.Mode != 0 {
			shown.Mode = strconv.FormatUint(uint64(in.Mode), 8)
		}
		t.Inputs = append(t.Inputs, shown)
	}
}

// CheckWorkDirIsFree refuses mounts in the place of the working directory.
func CheckWorkDirIsFree(spec *fsm.Spec, f *problem.Faults) {
	const taken = "%s is the working directory of a task with inputs, outputs or a disk: choose another target"
	for i, m := range spec.Mounts {
		if blob.Within(m.Target, workdir.Path) {
			f.Add(fmt.Sprintf("mounts[%d].target", i), taken, workdir.Path)
		}
	}
	if spec.Scratch != nil && blob.Within(spec.Scratch.Target, workdir.Path) {
		f.Add("scratch.target", taken, workdir.Path)
	}
}
