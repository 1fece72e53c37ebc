package images

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"holdfast/internal/safetar"
	"holdfast/sandbox"
)

const (
	maxZstdWindow = 128 << 20 // the default limit of the zstd program
	entryBytes    = 4096      // charged for each inode and its last block
	copyBytes     = 256 << 10
)

// unpacker applies layers to a directory. Unlike an input archive, a layer replaces
// and deletes files, and its links may point anywhere: a sandbox resolves them
// within the image, and so does resolveInside.
type unpacker struct {
	root    *os.Root
	limit   int64 // for Stored, and for Expanded
	reserve func(bytes int64) error
	// keepModes is for an image whose files will belong to the task. Otherwise
	// everybody may read everything, whichever user the image expects.
	keepModes bool
	// keepOwners also keeps users, groups and setuid bits. No user of the host may reach the files.
	keepOwners bool

	progress func(stored int64) // may be nil

	totals
	inLayer map[[sha256.Size]byte]bool // hashed paths: whiteouts affect only lower layers
	cause   error                      // a failure that is not the layer's fault

	openDirs []openDir // the outermost first
}

// totals count an image's layers so far.
type totals struct {
	Layers   int   `json:"layers"`
	Entries  int   `json:"entries"`
	Stored   int64 `json:"stored"`
	Expanded int64 `json:"expanded"`
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (u *unpacker) unpack(ctx context.Context, layers []layer, open func(layer) (io.ReadCloser, error)) error {
	for _, l := range layers {
		if err := u.read(ctx, l, open, u.applyLayer); err != nil {
			return err
		}
	}
	return nil
}

// verify checks a layer against its digest, and writes nothing.
func (u *unpacker) verify(ctx context.Context, l layer, open func(layer) (io.ReadCloser, error)) error {
	return u.read(ctx, l, open, func(context.Context, io.Reader) error { return nil })
}

// read passes a layer's tar to apply, and tells the layer's faults from other failures.
func (u *unpacker) read(ctx context.Context, l layer, open func(layer) (io.ReadCloser, error), apply func(context.Context, io.Reader) error) error {
	u.Layers++
	r, err := open(l)
	if err != nil {
		return err
	}
	defer r.Close()
	err = u.expand(ctx, l.DiffID, apply, readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		if err != io.EOF {
			u.cause = cmp.Or(u.cause, err)
		}
		return n, err
	}))
	if errno, ok := errors.AsType[syscall.Errno](err); ok && slices.Contains(nodeFaults, errno) {
		u.cause = errno
	}
	if cause := cmp.Or(ctx.Err(), u.cause); cause != nil {
		return fmt.Errorf("layer %d: %w", u.Layers, cause)
	}
	if err != nil {
		return invalid("layer %d: %v", u.Layers, err)
	}
	return nil
}

var nodeFaults = []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.EROFS, syscall.EMFILE, syscall.ENOMEM}

// decompress goes by content, since Docker archives have no media types.
func decompress(r io.Reader) (io.ReadCloser, error) {
	buffered := bufio.NewReaderSize(r, copyBytes)
	switch magic, _ := buffered.Peek(4); {
	case bytes.HasPrefix(magic, []byte("\x1f\x8b")):
		return gzip.NewReader(buffered)
	case string(magic) == "\x28\xb5\x2f\xfd":
		d, err := zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxZstdWindow))
		return d.IOReadCloser(), err
	}
	return io.NopCloser(buffered), nil
}

func (u *unpacker) expand(ctx context.Context, diffID string, apply func(context.Context, io.Reader) error, compressed io.Reader) error {
	plain, err := decompress(compressed)
	if err != nil {
		return err
	}
	defer plain.Close()
	sum := sha256.New()
	stream := readerFunc(func(p []byte) (int, error) {
		n, err := plain.Read(p)
		sum.Write(p[:n])
		if u.Expanded += int64(n); u.Expanded > u.limit {
			return 0, u.tooLarge()
		}
		return n, cmp.Or(ctx.Err(), err)
	})
	if err := apply(ctx, stream); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, stream); err != nil {
		return err
	}
	if fmt.Sprintf("sha256:%x", sum.Sum(nil)) != diffID {
		return errors.New("the content does not match its digest")
	}
	return nil
}

func (u *unpacker) applyLayer(ctx context.Context, stream io.Reader) error {
	u.inLayer = map[[sha256.Size]byte]bool{}
	defer u.leaveDirs("")
	archive := safetar.NewReader(stream)
	return archive.Each(func(h *tar.Header) error {
		if err := u.applyEntry(h, archive); err != nil {
			if inner := errors.Unwrap(err); inner != nil {
				err = inner // without the unquoted path
			}
			return fmt.Errorf("cannot unpack %.100q: %w", h.Name, err)
		}
		return ctx.Err()
	})
}

func (u *unpacker) tooLarge() error {
	return fmt.Errorf("the image expands to more than %d MiB (see the settings images.max_size and images.cache)", u.limit>>20)
}

func (u *unpacker) charge(size int64) error {
	if u.Entries++; u.Entries > safetar.MaxEntries {
		return fmt.Errorf("the image has more than %d entries", safetar.MaxEntries)
	}
	if size < 0 || size > u.limit-u.Stored-entryBytes {
		return u.tooLarge()
	}
	u.Stored += size + entryBytes
	if u.progress != nil {
		u.progress(u.Stored)
	}
	u.cause = cmp.Or(u.cause, u.reserve(size+entryBytes))
	return u.cause
}

func (u *unpacker) applyEntry(h *tar.Header, content *safetar.Reader) error {
	name, err := resolveParent(u.root, h.Name)
	if err = cmp.Or(err, u.charge(h.Size)); err != nil {
		return err
	}
	// Many base images have device nodes in /dev, which the sandbox covers with its own.
	if name == "." || strings.HasPrefix(name, "dev/") {
		return nil
	}
	dir, base := path.Dir(name), path.Base(name)
	if err := u.makeDirs(dir); err != nil {
		return err
	}
	for p := name; p != "."; p = path.Dir(p) {
		u.inLayer[sha256.Sum256([]byte(p))] = true
	}
	switch hidden, whiteout := strings.CutPrefix(base, safetar.WhiteoutPrefix); {
	case base == safetar.OpaqueWhiteout:
		return u.hideChildren(dir)
	case whiteout && (hidden == "" || hidden == "." || hidden == ".."):
		return errors.New("the whiteout names no file")
	case whiteout:
		return u.hide(path.Join(dir, hidden))
	}
	u.leaveDirs(name)
	if h.Typeflag == tar.TypeDir {
		u.openDirs = append(u.openDirs, openDir{name, h.ModTime})
	}
	if old, err := u.root.Lstat(name); err == nil {
		if old.IsDir() && h.Typeflag == tar.TypeDir {
			return cmp.Or(u.root.Chmod(name, u.mode(h)), u.setOwner(name, h))
		}
		if err := u.root.RemoveAll(name); err != nil {
			return err
		}
	}
	switch h.Typeflag {
	case tar.TypeDir:
		return cmp.Or(u.makeDir(name, u.mode(h)), u.setOwner(name, h))
	case tar.TypeReg:
		return cmp.Or(u.writeFile(name, h, content), u.setOwner(name, h))
	case tar.TypeSymlink:
		return cmp.Or(u.root.Symlink(h.Linkname, name), u.setOwner(name, h), u.setLinkTime(name, h.ModTime))
	case tar.TypeLink:
		target, err := resolveParent(u.root, h.Linkname)
		if err != nil {
			return err
		}
		return u.root.Link(target, name)
	case tar.TypeFifo:
		return nil // it would connect the tasks that share the image
	}
	return errors.New("devices and other special files are not allowed")
}

// setOwner gives a file its owner and its whole mode, if those are kept. An ID that a
// sandbox does not have becomes nobody.
func (u *unpacker) setOwner(name string, h *tar.Header) error {
	if !u.keepOwners {
		return nil
	}
	err := u.root.Lchown(name, guestID(h.Uid), guestID(h.Gid))
	if err != nil || h.Typeflag == tar.TypeSymlink {
		return err
	}
	return u.root.Chmod(name, h.FileInfo().Mode()) // last, because chown clears the setuid bit
}

func guestID(id int) int {
	const nobody = 65534
	if uint(id) > uint(sandbox.MaxGuestID()) {
		return nobody
	}
	return id
}

func (u *unpacker) makeDirs(name string) error {
	if _, err := u.root.Stat(name); name == "." || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := cmp.Or(u.makeDirs(path.Dir(name)), u.charge(0)); err != nil {
		return err
	}
	return u.makeDir(name, 0o755)
}

func (u *unpacker) makeDir(name string, mode fs.FileMode) error {
	if err := u.root.Mkdir(name, 0o700); err != nil {
		return err
	}
	return u.root.Chmod(name, mode) // whatever the umask
}

// mode never has setuid or setgid bits. It lets the owner do what root could,
// since a sandbox's root has no capability to override permissions.
func (u *unpacker) mode(h *tar.Header) fs.FileMode {
	mode, dir := h.FileInfo().Mode(), h.Typeflag == tar.TypeDir
	switch executable := dir || mode&0o111 != 0; {
	case u.keepModes && dir:
		return mode&(fs.ModePerm|fs.ModeSticky) | 0o700
	case u.keepModes && executable:
		return mode.Perm() | 0o700
	case u.keepModes:
		return mode.Perm() | 0o600
	case executable:
		return 0o755
	}
	return 0o644
}

// writeFile keeps the modification time, by which Python validates compiled modules.
func (u *unpacker) writeFile(name string, h *tar.Header, content *safetar.Reader) error {
	f, err := u.root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = content.CopyTo(f, h, nil)
	return cmp.Or(err, f.Chmod(u.mode(h)), f.Close(), u.root.Chtimes(name, h.ModTime, h.ModTime))
}

// hide removes what lower layers put at or below name.
func (u *unpacker) hide(name string) error {
	if !u.inLayer[sha256.Sum256([]byte(name))] {
		return u.root.RemoveAll(name)
	}
	if info, err := u.root.Lstat(name); err == nil && info.IsDir() {
		return u.hideChildren(name)
	}
	return nil
}

func (u *unpacker) hideChildren(dir string) error {
	f, err := u.root.Open(dir)
	if err != nil {
		return err
	}
	children, err := f.Readdirnames(0)
	f.Close()
	u.Entries += len(children) // or repeated whiteouts would take quadratic time
	for i := 0; err == nil && i < len(children); i++ {
		err = u.hide(path.Join(dir, children[i]))
	}
	return err
}
