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

	"holdfast/client/blob"
	"holdfast/client/safetar"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/bucketoutput"
	"holdfast/node/worker"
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

// isLinkToData reports whether a skipped entry is one of the outputs itself, and a link to
// anything but the system's programs. Whoever asked for that output would get nothing.
func isLinkToData(root *os.Root, outputs []string, skipped error) bool {
	entry, ok := errors.AsType[*safetar.EntryError](skipped)
	if !ok || !slices.Contains(outputs, entry.Name) {
		return false
	}
	target, err := root.Readlink(entry.Name)
	isProgram := slices.ContainsFunc([]string{"/usr/", "/bin/", "/sbin/"}, func(dir string) bool { return strings.HasPrefix(target, dir) })
	return err == nil && !isProgram
}

// storeOutputs stores the outputs, even of a failed or cancelled command, and withholds
// success unless they are durable.
func storeOutputs(ctx context.Context, a *attempt.Attempt, dir *os.Root, maxBytes int64, exit *worker.Exit) {
	a.StopTimeout()
	preempted := a.Preempted()
	if preempted && !a.Spec.Resume {
		return // nothing would read them, and another task waits
	}
	note := func(text string) { addNote(exit, text) }
	succeeded := exit.Reason == fsm.EndExit && exit.Code == 0 && !preempted
	var wanted []string
	for _, output := range a.Spec.Outputs {
		wanted = append(wanted, path.Clean(output))
	}
	removeKeyTable(dir, a.Spec)
	found, missing := blob.Glob(dir, wanted, Path)
	for _, output := range missing {
		if succeeded && !slices.Contains(a.Spec.OptionalOutputs, output) {
			exit.Code = exitOutputsFailed
			note(fmt.Sprintf("the command did not create the output %q in %s", output, Path))
		}
	}
	var skipped, lost blob.Skipped
	options := func() blob.PackOptions {
		skipped, lost = blob.Skipped{}, blob.Skipped{}
		skip := func(err error) {
			if isLinkToData(dir, found, err) {
				lost.Add(err)
			} else {
				skipped.Add(err)
			}
		}
		return blob.PackOptions{
			Paths: found, MaxBytes: maxBytes, Unsafe: skip, Lost: lost.Add, Dirs: []string{Path},
			Times: true, AnyName: true, Sparse: true, Portable: true,
		}
	}
	if a.Spec.OutputTo != nil && succeeded && exit.Code == 0 {
		files, err := bucketoutput.Collect(dir, options())
		if err == nil && lost.Count > 0 {
			err = errors.New("they cannot keep " + lost.Names())
		}
		if err == nil {
			err = storeInBucket(ctx, a, files, exit)
		}
		if err == nil && skipped.Count > 0 {
			note(skippedNote + skipped.Names())
		}
		if err == nil {
			return
		}
		note("the upload of the outputs failed: " + err.Error())
		withholdSuccess(a, err, exit)
		succeeded = false // the cluster keeps them, like those of any failure
	}
	archive := func(w io.Writer) error { return blob.Pack(dir, options())(w) }
	if len(found) == 0 {
		if len(wanted) == 0 || !succeeded || exit.Code != 0 {
			return
		}
		archive = blob.Bytes(make([]byte, 1024)) // an empty tar, for the tasks that depend on this one
	}
	var small []byte
	var packed bool
	if succeeded && exit.Code == 0 {
		small = copyIfSmall(a, archive)
		packed = saveWithSiblings(ctx, a, archive)
	}
	var err error
	if small != nil && lost.Count == 0 {
		exit.Deliver = deliverSmall(a, small)
	} else if !packed {
		err = storeOrKeep(ctx, a, archive)
	}
	switch {
	case err != nil:
		note(notStoredNote + err.Error())
	case lost.Count > 0:
		note("the outputs cannot keep " + lost.Names())
	case skipped.Count > 0:
		note(skippedNote + skipped.Names())
	}
	if succeeded && (err != nil || lost.Count > 0) {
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
