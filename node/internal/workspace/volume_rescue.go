package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/node/internal/workspace/savefile"
)

// This file has what servers do and say about the working copies of volumes that no sandbox uses.

// collectVolume is collect for a copy of a volume.
func (s *Service) collectVolume(ctx context.Context, v fsm.Volume, c fsm.WorkspaceCopy, record func(collected) (saved bool, err error)) error {
	return s.collectCopy(ctx, v.Namespace, c.Node, packRequest{Copy: c.ID, Size: v.DiskBytes(), Format: savefile.Format4}, record)
}

// volumeRescueCommand records what became of a volume's current copy, whose save has a size.
func volumeRescueCommand(v fsm.Volume, c collected, bytes int64) fsm.SaveVolume {
	cmd := fsm.SaveVolume{Ref: v.Ref(), By: v.Writer, Blob: c.blob, Error: saveError(cmp.Or(c.failure, c.omitted)), Final: true, Rescue: true, Missing: c.missing}
	if r := v.RequireWriterSpace(bytes); r.Code != fsm.OK {
		cmd.Blob = ""
		cmd.Error = r.Detail
	}
	return cmd
}

// rescueVolume publishes a volume's current copy. It returns how long to pause before trying again.
func (s *Service) rescueVolume(ctx context.Context, v fsm.VolumeRecord) (pause time.Duration, err error) {
	began := time.Now()
	var cmd fsm.SaveVolume
	err = s.collectVolume(ctx, v.Volume, v.Copy, func(c collected) (saved bool, err error) {
		b, _ := fsm.FindBlob(s.host.State, v.Namespace, c.blob)
		cmd = volumeRescueCommand(v.Volume, c, b.Size)
		if cmd.Blob != c.blob {
			expireVersion(ctx, s.host, v.Namespace, c.blob)
		}
		err = proposeVolumeSave(ctx, s.host, cmd)
		return err == nil && cmd.Error == "", err
	})
	switch {
	case errors.Is(err, copystore.ErrBusy) || isConflict(err): // its sandbox is ending, or the next is starting
		return 0, nil
	case err != nil:
		return 0, fmt.Errorf("volume %s: %w", v.Key(), err)
	case cmd.Missing:
		emitVolume(s.host, "volume.rolled_back", client.SeverityWarning, v.Volume, "its working copy is missing from node "+nodeName(v.Home))
	case cmd.Error != "":
		return max(rescueInterval, 10*time.Since(began)), nil
	}
	return 0, nil
}

// withoutVolumeCopies returns the IDs of those copies that no volume needs.
func withoutVolumeCopies(volumes []fsm.VolumeRecord, ids []string) []string {
	needed := map[string]bool{}
	for _, v := range volumes {
		needed[v.Copy.ID] = true
		for _, c := range v.Left {
			needed[c.ID] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return needed[id] })
}

// recoverVolumes makes a volume of each copy that one has left behind on a node.
func (s *Service) recoverVolumes(ctx context.Context, node fsm.NodeID) (failed error) {
	for v := range fsm.Volumes.Scan(s.host.State, "", "") {
		for _, left := range v.Left {
			if left.Node != node || left.Kept {
				continue
			}
			if err := s.recoverVolume(ctx, v, left); err != nil && !errors.Is(err, copystore.ErrBusy) {
				failed = fmt.Errorf("recover the files of volume %s from node %s: %w", v.Key(), node, err)
			}
		}
	}
	return failed
}

func volumeRecoverCommand(v fsm.Volume, left fsm.WorkspaceCopy, c collected) fsm.RecoverWorkspace {
	label := strings.Trim(strings.ToLower(strings.ReplaceAll(v.Name, "_", "-")), "-") // the command takes a save's name
	cmd := recoverCommand(abandonedCopy{left, fsm.WorkspaceRecord{Workspace: fsm.Workspace{Name: cmp.Or(label, "volume")}}}, c)
	cmd.Key = v.Key()
	return cmd
}

func (s *Service) recoverVolume(ctx context.Context, v fsm.Volume, left fsm.WorkspaceCopy) error {
	return s.collectVolume(ctx, v, left, func(c collected) (saved bool, err error) {
		cmd := volumeRecoverCommand(v, left, c)
		if cmd.Error == "" {
			err = s.propose(ctx, fsm.CmdRecoverVolume, cmd)
		} else {
			err = errors.New(cmd.Error)
		}
		switch {
		case err != nil && saveError(err.Error()) != left.Error:
			_ = s.propose(ctx, fsm.CmdRecoverVolume, volumeRecoverCommand(v, left, collected{failure: err.Error()})) // the next failure tries again
		case err == nil && cmd.Blob != "" && !cmd.Same:
			emitVolume(s.host, "volume.recovered", client.SeverityInfo, v, "the files from its old node are in the volume "+cmd.Name)
		}
		return false, err // the sweep removes it
	})
}

// unsavedVolumesOn is UnsavedOn for volumes.
func unsavedVolumesOn(volumes []fsm.VolumeRecord, node fsm.NodeView) (list []client.UnsavedWorkspace) {
	for _, v := range volumes {
		dirty := v.Dirty && v.Copy.Node == node.ID
		left := slices.IndexFunc(v.Left, func(c fsm.WorkspaceCopy) bool { return c.Node == node.ID })
		unsaved := client.UnsavedWorkspace{Namespace: v.Namespace, Name: v.Name, Volume: true, Running: dirty && v.WriterRuns, Blocked: true}
		switch {
		case !dirty && left < 0:
			continue
		case !unsaved.Running && !node.Up():
			unsaved.Reason = "may have unsaved changes on the node, which is down"
		case dirty && v.SaveError != "":
			unsaved.Reason = "cannot be saved: " + v.SaveError
		case unsaved.Running:
			unsaved.Reason = "is being written there by " + v.Holder.String()
			unsaved.Blocked = false
		case !dirty && v.Left[left].Kept:
			unsaved.Reason = "has files that cannot be saved, " + keptAt(v.Left[left])
		case !dirty && v.Left[left].Error != "":
			unsaved.Reason = "has earlier files on the node that cannot be saved: " + v.Left[left].Error
		default:
			unsaved.Reason = "is being saved"
			unsaved.Blocked = false
		}
		list = append(list, unsaved)
	}
	return list
}

// VolumeState returns the State of a client.Volume.
func VolumeState(v fsm.VolumeRecord) string {
	switch {
	case !v.Dirty:
		return client.VolumePublished
	case v.Publishing():
		return client.VolumePublishing
	case v.WriterRuns && v.SaveError == "":
		return client.VolumeWriting
	}
	return client.VolumeUnpublished
}

// VolumeNotice describes a volume's rollback and failed save, or is empty.
func VolumeNotice(v fsm.Volume) string {
	if v.SaveError == "" {
		return volumeRollbackNotice(v)
	}
	writer := client.RuntimeNative
	if v.OnGVisor {
		writer = client.RuntimeGVisor
	}
	unsaved := fmt.Sprintf("the latest changes to volume %s are only on one node, where an rw mount on the %s runtime has them: %s", v.Name, writer, v.SaveError)
	return JoinNotices(volumeRollbackNotice(v), unsaved)
}

var volumeRollbackCauses = map[fsm.RollbackCause]string{
	fsm.RollbackInterrupted: "its writer's node was lost",
	fsm.RollbackRemoved:     "its writer's node was removed",
	fsm.RollbackRestored:    "it had a writer when the restored backup was made",
	fsm.RollbackDamaged:     "its working copy was damaged or missing",
}

func volumeRollbackNotice(v fsm.Volume) string {
	r := v.Rollback
	if !r.Happened() {
		return ""
	}
	fate := "were lost"
	if r.Recovered != "" {
		fate = "are in the volume " + r.Recovered
	}
	if i := slices.IndexFunc(v.Left, func(c fsm.WorkspaceCopy) bool { return c.ID == r.Copy }); i >= 0 {
		fate += abandonedNotice(v.Left[i], r.Cause)
	}
	return fmt.Sprintf("volume %s was rolled back to %s, because %s; any later changes of that writer %s ('holdfast volume update %[1]s --dismiss' dismisses this)",
		v.Name, formatTime(cmp.Or(r.SavedAt, v.CreatedAt)), volumeRollbackCauses[r.Cause], fate)
}

// AwaitVolume returns a volume once the changes of a writer that has ended are published or
// cannot be, or as it is when ctx ends.
func AwaitVolume(ctx context.Context, state *fsm.State, key string) (v fsm.VolumeRecord, exists bool) {
	for tick := time.Tick(waitRecheck); ; <-tick {
		if v, exists = state.Volume(key); !v.Publishing() || ctx.Err() != nil {
			return v, exists
		}
	}
}
