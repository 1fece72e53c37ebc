package workdir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/bucketoutput"
)

const exitOutputsFailed = 125 // as when the CLI itself fails

const notStoredNote = "the outputs were not stored: "

// prepareOutput creates an output's parents, and itself if it ends in a slash. An
// input's link that leads nowhere in the working directory makes way.
func prepareOutput(root *os.Root, output string) error {
	name := ""
	for parts := strings.Split(output, "/"); len(parts) > 0 && parts[0] != "" && !blob.IsPattern(parts[0]); parts = parts[1:] {
		name = path.Join(name, parts[0])
		info, err := root.Stat(name)
		if err != nil {
			if link, err := root.Lstat(name); err == nil && link.Mode().Type() == fs.ModeSymlink {
				_ = root.Remove(name) // if it stays, Mkdir or the command says so
			}
		}
		if len(parts) > 1 && (err != nil || !info.IsDir()) {
			if err := root.Mkdir(name, 0o755); err != nil {
				return fmt.Errorf("output %.100q: %w", output, err)
			}
		}
	}
	return nil
}

// storeOutputs stores the outputs, even of a failed or cancelled command, and withholds
// success unless they are durable. dir must stay open until the attempt is closed. Its inputs were placed between began and prepared.
func storeOutputs(ctx context.Context, a *attempt.Attempt, dir *os.Root, maxBytes int64, credentials *inputCredentials, began, prepared time.Time, exit *worker.Exit) {
	a.StopTimeout()
	preempted := a.Preempted()
	if preempted && !a.Spec.Resume {
		return // nothing would read them, and another task waits
	}
	removeKeyTable(dir, a.Spec)
	files, missing := findOutputs(dir, a.Spec, maxBytes)
	files.links.began, files.links.placed = began, prepared
	files.credentials = credentials.orNil()
	mustBeComplete := succeeded(exit) && !preempted
	for _, output := range missing {
		if mustBeComplete && !slices.Contains(a.Spec.OptionalOutputs, output) {
			exit.Code = exitOutputsFailed
			addNote(exit, fmt.Sprintf("the command did not create the output %q in %s", output, Path))
		}
	}
	if name := files.writtenInMemberDir(prepared); name != "" {
		addNote(exit, fmt.Sprintf("the output %.100q is not kept, because its directory is for those of another member: rename it", name))
		if mustBeComplete {
			exit.Code = exitOutputsFailed
		}
	}
	if files.declared && a.Spec.Shape.Gang.Members() > 1 {
		part := worker.Part{Kind: GangPartKind, Spool: files.spool}
		a.Upload(part, func(ctx context.Context, exit *worker.Exit) {
			files.members = followersArchives(ctx, a, exit)
			if files.members != nil {
				files.store(ctx, a, exit)
			}
		})
		return
	}
	if files.declared || a.Spec.OutputTo != nil {
		part := worker.Part{Kind: PartKind, Spool: files.spool}
		a.Upload(part, func(ctx context.Context, exit *worker.Exit) { files.store(ctx, a, exit) })
	}
}

// outputFiles are the outputs in the working directory of a command that has ended.
type outputFiles struct {
	dir      *os.Root
	declared bool // the spec has some
	found    []string
	maxBytes int64
	links    *linkJudge

	credentials *inputCredentials

	gang    fsm.Gang
	members blob.Source // see followersArchives; nil without any

	skipped, lost blob.Skipped // by the last read of them
	withheld      []string     // likewise; the first of the credentials
}

func findOutputs(dir *os.Root, spec *fsm.Spec, maxBytes int64) (_ *outputFiles, missing []string) {
	var wanted []string
	for _, output := range spec.Outputs {
		wanted = append(wanted, path.Clean(output))
	}
	found, missing := blob.Glob(dir, wanted, Path)
	links := &linkJudge{root: dir, spec: spec, outputs: found, written: map[string]bool{}}
	return &outputFiles{dir: dir, declared: len(wanted) > 0, found: found, maxBytes: maxBytes, links: links, gang: spec.Shape.Gang}, missing
}

// options are for one read of the files.
func (o *outputFiles) options() blob.PackOptions {
	o.skipped, o.lost, o.withheld = blob.Skipped{}, blob.Skipped{}, nil
	skip := func(err error) {
		if loss := o.links.loss(err); loss != nil {
			o.lost.Add(loss)
		} else {
			o.skipped.Add(err)
		}
	}
	return blob.PackOptions{
		Paths: o.found, MaxBytes: o.maxBytes, Unsafe: skip, Lost: o.lost.Add, Dirs: []string{Path}, Unalias: o.links.unalias,
		Times: true, AnyName: true, Sparse: true, Portable: true, Ignore: o.leavesOut, Rename: underMemberDir(o.gang),
	}
}

// leavesOut may be asked more than once about an entry.
func (o *outputFiles) leavesOut(name string, isDir bool) bool {
	if o.inMemberDir(name, isDir) {
		return true
	}
	if isDir || o.credentials.find(o.dir, name) == "" {
		return false
	}
	if len(o.withheld) <= withheldShown && !slices.Contains(o.withheld, name) {
		o.withheld = append(o.withheld, name)
	}
	return true
}

// archive returns nil if there is nothing to store.
func (o *outputFiles) archive(succeeded bool) blob.Source {
	own := o.ownArchive(succeeded || o.gang.Size > 0) // a member without one is known to have lost its part
	if o.members == nil {
		return own
	}
	return concatenate(o.members, own)
}

func (o *outputFiles) ownArchive(evenIfEmpty bool) blob.Source {
	switch {
	case len(o.found) > 0:
		return func(w io.Writer) error { return blob.Pack(o.dir, o.options())(w) }
	case o.declared && evenIfEmpty:
		return blob.Bytes(make([]byte, tarTrailerBytes)) // an empty tar, for the tasks that depend on this one
	}
	return nil
}

// noteOmissions says what the last read has left out, and withholds success if that was data.
func (o *outputFiles) noteOmissions(exit *worker.Exit) {
	if len(o.withheld) > 0 {
		addNote(exit, withheldNote(o.withheld))
	}
	switch {
	case o.lost.Count > 0:
		addNote(exit, "the outputs cannot keep "+o.lost.Names())
		if succeeded(exit) {
			exit.Code = exitOutputsFailed
		}
	case o.skipped.Count > 0:
		addNote(exit, skippedNote+o.skipped.Names())
	}
}

func (o *outputFiles) store(ctx context.Context, a *attempt.Attempt, exit *worker.Exit) {
	final := succeeded(exit) && !a.Preempted()
	if a.Spec.OutputTo != nil && final {
		files, err := bucketoutput.Collect(o.dir, o.options())
		if err == nil && o.lost.Count > 0 {
			err = errors.New("they cannot keep " + o.lost.Names())
		}
		if err == nil {
			err = storeInBucket(ctx, a, files, exit)
		}
		if err == nil {
			o.noteOmissions(exit)
			return
		}
		addNote(exit, "the upload of the outputs failed: "+err.Error())
		withholdSuccess(a, err, exit)
		final = false // the cluster keeps them, like those of any failure
	}
	archive := o.archive(final)
	if archive == nil {
		return
	}
	var small []byte
	var packed bool
	if final {
		small = copyIfSmall(a, archive)
	}
	if final && small == nil {
		packed = saveWithSiblings(ctx, a, archive)
	}
	var err error
	if small != nil && o.lost.Count == 0 {
		exit.Deliver = deliverSmall(a, small)
	} else if !packed {
		err = storeOrKeep(ctx, a, archive)
	}
	if err != nil {
		failToStore(a, err, exit)
		return
	}
	o.noteOmissions(exit)
}

func failToStore(a *attempt.Attempt, err error, exit *worker.Exit) {
	addNote(exit, notStoredNote+err.Error())
	if succeeded(exit) {
		withholdSuccess(a, err, exit)
	}
}

func storeInBucket(ctx context.Context, a *attempt.Attempt, files *bucketoutput.Files, exit *worker.Exit) error {
	ctx, done := a.UntilCancelled(ctx)
	defer done()
	k := newKeeper(a)
	defer k.hide()
	notes, err := bucketoutput.Store(ctx, a, files, k.persist)
	for _, note := range notes {
		addNote(exit, note)
	}
	return err
}

// withholdSuccess is for a command whose outputs were not stored. Its task runs again if the
// cluster or the node is to blame, and otherwise fails.
func withholdSuccess(a *attempt.Attempt, err error, exit *worker.Exit) {
	cutShort := fixable(err) && a.KeepsFor() > 0 // as by a shutdown
	if blobs.Temporary(err) || cutShort || errors.Is(err, context.Canceled) {
		exit.Reason = fsm.EndLost
		return
	}
	exit.Code = exitOutputsFailed
}
