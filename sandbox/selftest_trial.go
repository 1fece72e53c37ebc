package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/loopfs"
	"holdfast/sandbox/internal/prover"
)

// AbilityDisk is the ability of a machine that can create volumes on disk.
const AbilityDisk = "disk"

const (
	// trialPattern names the directory with the trial's layer.
	trialPattern = ".holdfast-trial-*"

	remedyDisk     = "install e2fsprogs; a container also needs loop devices; the data directory must be writable, on a local file system"
	remedyWritable = "keep the data directory on ext4, XFS or Btrfs, and run Linux 5.19 or newer, or a kernel that has overlayfs on ID-mapped layers"
)

// volumeTrial is the outcome of TryVolumes. The zero value has tried nothing.
type volumeTrial struct {
	dir            string
	disk, writable error
	// diskFull says nothing about the machine, and must not keep workspaces from their files.
	diskFull bool
}

// TryStart runs a sandbox that does nothing. Unlike Prove, it is cheap, and its failure
// does not stop later sandboxes.
func (r *Runtime) TryStart(ctx context.Context) error {
	spec, err := proverSpec(prover.Challenge{Task: "nothing"}, Limits{})
	if err != nil {
		return err
	}
	s, err := r.Start(ctx, spec, Streams{})
	if err != nil {
		return err
	}
	if res := s.Wait(); res.Reason != EndExit || res.ExitCode != 0 {
		return fmt.Errorf("an empty sandbox ended by %s, code %d (%s)", res.Reason, res.ExitCode, res.Message)
	}
	return nil
}

// TryVolumes creates a tiny volume in dir, and has a sandbox change a file of a layer
// in dir through it. From then on Abilities says how AbilityDisk and AbilityWritable
// fared. It returns those that are missing, and leaves nothing behind.
func (r *Runtime) TryVolumes(ctx context.Context, dir string) (missing []Ability) {
	t := r.tryVolumes(ctx, dir)
	r.mu.Lock()
	r.trial = t
	r.mu.Unlock()
	for _, a := range t.abilities(r.host) {
		if !a.Available {
			missing = append(missing, a)
		}
	}
	return missing
}

func (r *Runtime) tryVolumes(ctx context.Context, dir string) volumeTrial {
	t := volumeTrial{dir: dir}
	volume, err := NewDiskVolume(ctx, "", dir, loopfs.TrialBytes)
	if err != nil {
		t.disk = err
		t.writable = errors.New("it needs the feature " + AbilityDisk)
	} else {
		defer volume.Close()
		t.writable = r.tryOverlay(ctx, dir, volume)
	}
	if t.writable == nil {
		overlayWorked.Store(true)
	}
	cause := errors.Join(t.disk, t.writable)
	t.diskFull = errors.Is(cause, unix.ENOSPC) || errors.Is(cause, unix.EDQUOT)
	return t
}

func (r *Runtime) tryOverlay(ctx context.Context, dir string, volume *Volume) error {
	removeOldTrials(dir)
	layer, err := os.MkdirTemp(dir, trialPattern)
	if err != nil {
		return err
	}
	defer os.RemoveAll(layer)
	if err := os.Mkdir(layer+filepath.Dir(prover.TrialFile), 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(layer+prover.TrialFile, nil, 0o600); err != nil {
		return err
	}
	spec, err := proverSpec(prover.Challenge{Task: prover.TaskWrite}, Limits{})
	if err != nil {
		return err
	}
	spec.Overlay = &Overlay{Volume: volume, Layers: []string{layer}, Dirs: []string{filepath.Dir(prover.TrialFile)}}
	s, err := r.Start(ctx, spec, Streams{})
	if err != nil {
		return err
	}
	res := s.Wait()
	if written, _ := volume.Upper().ReadFile(prover.TrialFile[1:]); string(written) != prover.TrialText {
		return fmt.Errorf("a sandbox could not change a file of a layer: it ended by %s, code %d (%s)", res.Reason, res.ExitCode, res.Message)
	}
	return nil
}

// removeOldTrials deletes what a killed process left. A recent one may be another's.
func removeOldTrials(dir string) {
	entries, _ := os.ReadDir(dir) // the trial reports an unusable directory
	for _, e := range entries {
		if ours, _ := filepath.Match(trialPattern, e.Name()); !ours {
			continue
		}
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > time.Hour {
			_ = os.RemoveAll(filepath.Join(dir, e.Name())) // the next trial tries again
		}
	}
}

func (t volumeTrial) abilities(h hostFacts) rows {
	var r rows
	switch {
	case t.dir == "":
		r.add(NeedOptional, AbilityDisk, false, "not tried", "").Unknown = true
		r.add(NeedOptional, AbilityWritable, false, "not tried", "").Unknown = true
	case t.diskFull:
		detail := "assumed: " + t.dir + " has no space to try it"
		r.add(NeedOptional, AbilityDisk, true, detail, "")
		r.add(NeedOptional, AbilityWritable, h.canOverlay() == nil, detail, remedyWritable)
	case t.disk != nil:
		r.add(NeedOptional, AbilityDisk, false, fmt.Sprintf("no volume in %s: %v", t.dir, t.disk), remedyDisk)
		r.add(NeedOptional, AbilityWritable, false, t.writable.Error(), "see "+AbilityDisk)
	default:
		r.add(NeedOptional, AbilityDisk, true, "created a volume in "+t.dir+", as for --disk and workspaces", "")
		detail := "changed a file through overlayfs on an ID-mapped layer, as for writable images"
		if t.writable != nil {
			detail = t.writable.Error()
		}
		r.add(NeedOptional, AbilityWritable, t.writable == nil, detail, remedyWritable)
	}
	return r
}
