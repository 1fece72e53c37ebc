package workdir

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/units"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/urlinput"
	"holdfast/node/internal/storage/workcopy/copystore"
)

// A large input is unpacked once on the node, as a layer beneath the working directory.
// A server resolves every attempt's inputs in its own namespace first, so a layer
// reaches only tasks that could have fetched its content.

// ShareFunc returns the directory of an input's layer, and keeps it until release is called.
// With wait, it waits for disk space that other attempts' inputs will give back.
type ShareFunc func(ctx context.Context, a *attempt.Attempt, in copystore.Input, wait bool) (dir string, release func(), _ error)

// inodeBatch is how many files and directories an archive reserves at a time.
const inodeBatch = 1024

// layers are the shared inputs of one attempt.
type layers struct {
	share ShareFunc
	// copyAll is for a workspace, which saves its volume alone.
	copyAll bool
	tally   client.InputTally
	roots   []*os.Root
	bytes   int64
	// unpacked is whether the latest input got as far as being unpacked.
	unpacked bool

	copies *objectCopies // set by placeInputs
	keys   *keyTable     // placeInputs sets a plainKeyTable if it is nil

	credentials *inputCredentials // of the copied inputs too
}

// noSpaceError is a disk that filled up while a layer was unpacked. The attempt is lost rather
// than postponed, which bounds how often the content is fetched in vain.
type noSpaceError struct{ error }

// diskOutage postpones an attempt at once. Another node, or a later attempt, may find space.
func diskOutage(format string, args ...any) error {
	return &attempt.Outage{WaitReason: client.WaitReason{Code: client.WaitDisk, Text: fmt.Sprintf(format, args...)}}
}

// add shares an input, and reports false if it is to be copied instead.
func (l *layers) add(ctx context.Context, a *attempt.Attempt, in resolvedInput) (bool, error) {
	size, shareLayer := in.Manifest.Size, l.blobLayer
	if in.Input.Remote != nil {
		size, shareLayer = in.Input.Remote.Size, l.downloadLayer
	}
	if in.Objects != nil {
		size, shareLayer = in.Objects.Size, l.objectsLayer
	}
	hasSize := size != urlinput.UnknownSize
	if !hasSize {
		size = client.MinSharedInputBytes // it may be large
	}
	if in.Input.Name == stdinName || !l.tally.Share(size) {
		_ = l.tally.Copy(size) // the volume decides whether it fits
		return false, nil
	}
	mayFit := hasSize && !l.tally.NeedsSharing()
	// Attempts that wait while they hold layers could wait for each other.
	dir, err := shareLayer(ctx, a, in, !mayFit && len(l.roots)+len(a.Sandbox.Attachments) == 0)
	full := errors.Is(err, syscall.ENOSPC)
	switch {
	case errors.Is(err, copystore.ErrNoLayers), errors.Is(err, blob.ErrDoesNotFit), full && mayFit:
		return false, nil
	case full && !l.unpacked:
		return false, diskOutage("its input %.100q needs %s of disk space, which its node does not have: %v", in.Input.Name, units.FormatSize(size), err)
	case full:
		return false, noSpaceError{err}
	case err != nil:
		return false, err
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false, err
	}
	l.roots = append(l.roots, root)
	if !hasSize {
		info, err := root.Stat(in.Input.Name)
		if err != nil {
			return false, err
		}
		size = info.Size()
	}
	l.bytes += size
	a.Sandbox.VolumeLayers = append(a.Sandbox.VolumeLayers, dir)
	if l.credentials.watches(in) {
		l.credentials.layers = append(l.credentials.layers, dir)
	}
	return true, nil
}

// blobLayer is l.share for an input in the blob store.
func (l *layers) blobLayer(ctx context.Context, a *attempt.Attempt, in resolvedInput, wait bool) (dir string, _ error) {
	shared := copystore.Input{
		Namespace: fsm.NamespaceName(a.Spec.Shape.Namespace), Size: in.Manifest.Size,
		Key: fmt.Sprintf("%s %t %o %d %s", in.Input.Blob, in.Input.Archive, in.Input.Mode, in.ModTime, in.Input.Name),
		Unpack: func(dir *os.Root, reserve func(int64) error) error {
			return unpackLayer(dir, in, blobs.Feature.Of(a.Host).Fetch(ctx, a, in.Manifest), reserve)
		},
	}
	for _, part := range in.Manifest.Parts {
		shared.Objects = append(shared.Objects, part.Object)
	}
	return l.shareInput(ctx, a, shared, wait)
}

// shareInput is l.share until the attempt ends, and sets l.unpacked.
func (l *layers) shareInput(ctx context.Context, a *attempt.Attempt, in copystore.Input, wait bool) (dir string, _ error) {
	l.unpacked = false
	unpack := in.Unpack
	in.Unpack = func(dir *os.Root, reserve func(int64) error) error {
		l.unpacked = true
		return unpack(dir, reserve)
	}
	dir, release, err := l.share(ctx, a, in, wait)
	if err != nil {
		return "", err
	}
	a.Defer(release)
	return dir, nil
}

func (l *layers) close() {
	for _, root := range l.roots {
		root.Close()
	}
}

// unpackLayer writes an input into an empty directory. A sparse archive that is larger
// than its blob gives blob.ErrDoesNotFit.
func unpackLayer(dir *os.Root, in resolvedInput, content io.Reader, reserve func(int64) error) error {
	if !in.Input.Archive {
		return placeFile(dir, in, false, content)
	}
	meter := &inodeMeter{content: content, reserve: reserve}
	return placeArchive(dir, in, meter, blob.ExtractOptions{MaxBytes: in.Manifest.Size, Done: meter.count})
}

// inodeMeter reserves inodes as an archive creates them, and fails its reads when there are none.
type inodeMeter struct {
	content io.Reader
	reserve func(int64) error

	dir  string // the deepest that the last entry showed to exist
	used int64  // since the last reservation
	err  error
}

// count includes the parents that an entry may have created.
func (m *inodeMeter) count(h *tar.Header) {
	parent := path.Dir(h.Name)
	for name := parent; name != "." && !blob.Within(m.dir, name); name = path.Dir(name) {
		m.used++
	}
	m.used++
	m.dir = parent
	if h.Typeflag == tar.TypeDir {
		m.dir = h.Name
	}
	if m.used >= inodeBatch && m.err == nil {
		m.err = m.reserve(m.used)
		m.used = 0
	}
}

func (m *inodeMeter) Read(p []byte) (int, error) {
	if m.err != nil {
		return 0, m.err
	}
	return m.content.Read(p)
}

// checkOverlaps refuses inputs that would hide each other's files, as copying them would.
func (l *layers) checkOverlaps(copied *os.Root) error {
	for i, layer := range l.roots {
		if err := checkOverlap(copied, layer, "."); err != nil {
			return err
		}
		for _, other := range l.roots[:i] {
			if err := checkOverlap(other, layer, "."); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkOverlap returns an error that wraps fs.ErrExist if two trees share more than directories.
func checkOverlap(a, b *os.Root, dir string) error {
	entries, err := fs.ReadDir(blob.FS(a), dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		name := path.Join(dir, entry.Name())
		other, err := b.Lstat(name)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			return err
		case !entry.IsDir() || !other.IsDir():
			return fmt.Errorf("%.200q: %w", name, fs.ErrExist)
		}
		if err := checkOverlap(a, b, name); err != nil {
			return err
		}
	}
	return nil
}

// prepareOutput is the function of that name for a directory over layers. It follows their
// links first, because a directory in the volume would hide a link.
func (l *layers) prepareOutput(volume *os.Root, output string) error {
	for _, layer := range l.roots {
		var err error
		if output, err = followLinks(layer, volume, output); err != nil {
			return fmt.Errorf("output %.100q: %w", output, err)
		}
	}
	return prepareOutput(volume, output)
}

// followLinks returns an output's path without the links of a layer. It hides a last
// element that leads nowhere.
func followLinks(layer, volume *os.Root, output string) (string, error) {
	name := "."
	for rest, more := output, true; more && rest != ""; {
		part, after, found := strings.Cut(rest, "/")
		next := path.Join(name, part)
		link, err := layer.Lstat(next)
		if err != nil || blob.IsPattern(part) {
			return joinOutput(name, rest), nil
		}
		target, err := layer.Stat(next)
		switch {
		case err != nil && !found:
			return "", whiteOut(volume, next)
		case err != nil: // the directory that is created there hides it
			return joinOutput(name, rest), nil
		case found && !target.IsDir():
			return output, fmt.Errorf("%.200q: %w", next, fs.ErrExist)
		case link.Mode().Type() == fs.ModeSymlink:
			if next, err = resolveIn(layer, next); err != nil {
				return output, err
			}
		}
		name, rest, more = next, after, found
	}
	return "", nil // the layer has all that the output needs
}

func joinOutput(dir, rest string) string {
	if dir == "." {
		return rest
	}
	return dir + "/" + rest
}

// resolveIn returns the real name of a path that os.Root has found to stay within it.
func resolveIn(root *os.Root, name string) (string, error) {
	top, err := filepath.EvalSymlinks(root.Name())
	if err != nil {
		return "", err
	}
	real, err := filepath.EvalSymlinks(filepath.Join(top, name))
	if err != nil {
		return "", err
	}
	return filepath.Rel(top, real)
}

// whiteOut hides a name of the layers, in the way that overlayfs marks a deletion.
func whiteOut(volume *os.Root, name string) error {
	if err := blob.MakeDirs(volume, path.Dir(name)); err != nil {
		return err
	}
	dir, err := volume.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()
	err = syscall.Mknodat(int(dir.Fd()), path.Base(name), syscall.S_IFCHR, 0)
	if errors.Is(err, fs.ErrExist) { // a checkpoint hides it already
		return nil
	}
	return os.NewSyscallError("mknod", err)
}
