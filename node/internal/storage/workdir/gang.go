package workdir

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/storage/blobs"
)

// Each follower of a gang stores its outputs under the directory of its rank. Member 0 then stores
// those archives and its own as one, so that whatever reads a task's outputs gets those of all members.

// tarTrailerBytes end an archive. Without them, another can follow.
const tarTrailerBytes = 1024

// listMemberOutputs returns the archives of the followers that have stored one, by rank.
var listMemberOutputs = attempt.DefineMethod("blobs.member_outputs", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (list []resolvedInput, _ error) {
	for _, member := range task.Members[min(1, len(task.Members)):] {
		outputs, err := archive.Feature.Of(h).FindOutputs(ctx, task.Namespace(), member.Task)
		if err != nil {
			return nil, blobs.AttemptError(err)
		}
		if outputs == nil {
			continue
		}
		resolved, err := resolve(ctx, h, task, Input{Input: fsm.Input{Task: member.Task}})
		if err != nil {
			return nil, blobs.AttemptError(err)
		}
		list = append(list, resolved)
	}
	return list, nil
}).Bulk(time.Minute).WhileStopping()

// GangPartKind is PartKind for member 0. The part has only its own outputs, because the others may still run.
const GangPartKind = "gang-outputs"

// ResumeGang is the attempt.Resumer of GangPartKind.
func ResumeGang(ctx context.Context, a *attempt.Attempt, open func() (io.ReadCloser, error), exit *worker.Exit) {
	members := followersArchives(ctx, a, exit)
	if members == nil {
		return
	}
	if err := storeOrKeep(ctx, a, concatenate(members, storedArchive(open))); err != nil {
		failToStore(a, err, exit)
	}
}

func concatenate(first, second blob.Source) blob.Source {
	return func(w io.Writer) error {
		if err := first(w); err != nil {
			return err
		}
		return second(w)
	}
}

// followersArchives returns what the archive of member 0 begins with, once the others have ended. It is nil if nothing should be stored.
func followersArchives(ctx context.Context, a *attempt.Attempt, exit *worker.Exit) blob.Source {
	if a.Preempted() && !a.Spec.Resume { // while it waited for them; see storeOutputs
		return nil
	}
	k := newKeeper(a)
	defer k.hide()
	var members []resolvedInput
	err := k.persist(ctx, func() (err error) {
		members, err = listMemberOutputs.Call(ctx, a, struct{}{})
		return blobs.TransferFailure(err)
	})
	if err != nil {
		failToStore(a, err, exit)
		return nil
	}
	if incomplete := len(members) < int(a.Spec.Shape.Gang.Size)-1; incomplete && a.Spec.Resume && !succeeded(exit) {
		return nil // the previous checkpoint has the part of every member
	}
	return func(w io.Writer) error {
		for _, in := range members {
			content := io.MultiReader(bytes.NewReader(in.Data), blobs.Feature.Of(a.Host).Fetch(ctx, a, in.Manifest))
			if _, err := io.CopyN(w, content, int64(len(in.Data))+in.Manifest.Size-tarTrailerBytes); err != nil {
				return err
			}
		}
		return nil
	}
}

// rankOfDir returns whose directory in a gang's outputs has a path. That is member 0 unless it is another's.
func rankOfDir(name string, gang fsm.Gang) uint8 {
	top, _, _ := strings.Cut(name, "/")
	for rank := uint8(1); strings.HasPrefix(top, "member-") && rank < gang.Size; rank++ {
		if top == client.MemberName(int(rank)) {
			return rank
		}
	}
	return 0
}

// inMemberDir selects what a member leaves out of its outputs. Its inputs often have such directories, from an earlier gang.
func (o *outputFiles) inMemberDir(name string, _ bool) bool { return rankOfDir(name, o.gang) != 0 }

// writtenInMemberDir returns an output that is left out although the command has written it after some time, or "".
func (o *outputFiles) writtenInMemberDir(since time.Time) (written string) {
	for rank := 1; rank < int(o.gang.Size) && written == ""; rank++ {
		_ = fs.WalkDir(o.dir.FS(), client.MemberName(rank), func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || !slices.ContainsFunc(o.found, func(output string) bool { return blob.Within(name, output) }) {
				return nil // usually there is no such directory
			}
			if info, err := entry.Info(); err == nil && info.ModTime().After(since) {
				written = name
				return fs.SkipAll
			}
			return nil
		})
	}
	return written
}

// underMemberDir returns what a follower calls its files in its archive, or nil for any other task.
func underMemberDir(gang fsm.Gang) func(name string) string {
	if !gang.Follows() {
		return nil
	}
	return func(name string) string { return path.Join(client.MemberName(int(gang.Rank)), name) }
}

// selectOwnPart has a member extract only what it has put into its gang's checkpoint.
func selectOwnPart(o *blob.ExtractOptions, gang fsm.Gang) {
	if gang.Size == 0 {
		return
	}
	o.Skip = func(name string) bool {
		return rankOfDir(name, gang) != gang.Rank || gang.Follows() && !strings.Contains(name, "/")
	}
	if gang.Follows() {
		o.Rename = func(name string) string {
			_, own, _ := strings.Cut(name, "/")
			return own
		}
	}
}
