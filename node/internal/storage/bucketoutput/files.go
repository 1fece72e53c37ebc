package bucketoutput

import (
	"archive/tar"
	"bufio"
	"cmp"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"

	"holdfast/client/blob"
	"holdfast/internal/units"
)

// maxInflation bounds how much larger than the working directory its outputs may be, through
// holes and through links, each of which becomes an object with all the content.
const maxInflation = 64

const (
	// selectionName is a file in which a program that collects the result itself may list, one in
	// each line, the only files that become objects.
	selectionName = ownPrefix + "publish"
	// withheldName may list in the same way the other files that it has changed. The rest are then
	// unchanged inputs, which become objects where there are none.
	withheldName      = ownPrefix + "withheld"
	maxSelectionBytes = 64 << 20
)

// Files are the outputs of a command that has ended.
type Files struct {
	root    *os.Root
	entries []entry
	sources []string    // by entry: the path of a file's content
	own     blob.Source // a tar of those with ownPrefix
	// unchanged are in no manifest, because another task may replace them at once.
	unchanged []object
	// hasOwn means that a program collects the result itself, and needs no manifest in the bucket.
	hasOwn bool
}

func isOwnOutput(name string) bool { return strings.HasPrefix(name, ownPrefix) && name != ManifestName }

// Collect lists what blob.Pack would store with some options. Its error wraps nothing that a retry could fix.
func Collect(root *os.Root, o blob.PackOptions) (*Files, error) {
	f := &Files{root: root, own: blob.Bytes(make([]byte, 2*blockBytes))}
	own := o
	own.Paths = slices.DeleteFunc(slices.Clone(o.Paths), func(name string) bool { return !isOwnOutput(name) })
	if len(own.Paths) > 0 {
		own.Unsafe, own.Lost = nil, nil
		f.own, f.hasOwn = blob.Pack(root, own), true
	}
	if len(o.Paths) == 0 {
		return f, nil
	}
	o.Ignore = func(name string, _ bool) bool { return strings.HasPrefix(name, ownPrefix) }
	names, bytesLeft := 0, maxInflation*o.MaxBytes
	err := blob.Walk(root, o, func(h *tar.Header, from string) error {
		names += len(h.Name) + len(h.Linkname)
		switch {
		case h.Name == ".":
			return nil
		case len(f.entries) == maxEntries || names > maxNamesBytes:
			return fmt.Errorf("there are more than %d files and directories, or %d MiB of names: pack them into an archive", maxEntries, maxNamesBytes>>20)
		case h.Size > bytesLeft:
			return fmt.Errorf("with their holes and links filled in, they have more than %s: raise --disk", units.FormatSize(maxInflation*o.MaxBytes))
		case !isText(h.Linkname):
			return fmt.Errorf("the target of the link %.100q is not UTF-8 or has a control character", h.Name)
		}
		bytesLeft -= h.Size
		f.entries = append(f.entries, entryOf(h))
		f.sources = append(f.sources, from)
		return nil
	})
	if err == nil && f.hasOwn {
		err = f.keepSelected()
	}
	return f, err
}

// keepSelected drops the files that selectionName does not list, if that exists.
func (f *Files) keepSelected() error {
	selected, err := f.readList(selectionName)
	if selected == nil {
		return err
	}
	withheld, err := f.readList(withheldName)
	if err != nil {
		return err
	}
	entries, sources := f.entries, f.sources
	f.entries, f.sources = nil, nil
	for i, e := range entries {
		isRefusedLater := !isText(e.Name) // no line can name it
		switch {
		case e.Type != typeFile || selected[e.Name] || selected[sources[i]] || isRefusedLater:
			f.entries = append(f.entries, e)
			f.sources = append(f.sources, sources[i])
		case withheld != nil && !withheld[e.Name] && !withheld[sources[i]]:
			f.unchanged = append(f.unchanged, f.objectOf(&entries[i], sources[i]))
		}
	}
	return nil
}

// readList reports for each entry and source whether a file has a line with its name. It returns nil without that file.
func (f *Files) readList(name string) (map[string]bool, error) {
	info, err := f.root.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxSelectionBytes {
		return nil, fmt.Errorf("%s must be a file of at most %d MiB", name, maxSelectionBytes>>20)
	}
	file, err := f.root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	listed := map[string]bool{}
	for i, e := range f.entries {
		listed[e.Name], listed[f.sources[i]] = false, false
	}
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		if _, isOutput := listed[string(lines.Bytes())]; isOutput {
			listed[lines.Text()] = true
		}
	}
	if err := lines.Err(); err != nil {
		return nil, err
	}
	return listed, nil
}

// Note names a link that has no object, or is "".
func (f *Files) Note() string {
	i := slices.IndexFunc(f.entries, func(e entry) bool { return e.Type == typeSymlink })
	if i < 0 {
		return ""
	}
	return fmt.Sprintf("links that lead to no file, such as %.100q, are only in the bucket's manifest", f.entries[i].Name)
}

// content is that of one object.
type content interface {
	io.ReaderAt
	io.Closer
}

// object is something to upload.
type object struct {
	name string
	size int64
	open func() (content, error)
	etag *string // is set once it is complete
}

// checksum returns the MD5 of a part, by which the bucket refuses one that is damaged on the way.
func (o object) checksum(offset, length int64) ([]byte, error) {
	file, err := o.open()
	if err != nil {
		return nil, err
	}
	defer file.Close()
	sum := md5.New()
	read, err := io.Copy(sum, io.NewSectionReader(file, offset, length))
	if err != nil || read < length {
		return nil, fmt.Errorf("%.100q: %w", o.name, cmp.Or(err, blob.ErrChanged))
	}
	return sum.Sum(nil), nil
}

func (f *Files) objects() (objects []object) {
	for i, e := range f.entries {
		if e.Type == typeFile {
			objects = append(objects, f.objectOf(&f.entries[i], f.sources[i]))
		}
	}
	return objects
}

func (f *Files) objectOf(e *entry, source string) object {
	open := func() (content, error) { return f.root.OpenFile(source, os.O_RDONLY|syscall.O_NONBLOCK, 0) }
	return object{e.Name, e.Size, open, &e.ETag}
}

// addedBytes returns how much larger a tar of the outputs is than their record.
func (f *Files) addedBytes(manifest []byte) (int64, error) {
	size := int64(len(manifest))
	added := -(blockBytes + size + int64(len(padding(size))))
	for _, e := range f.entries {
		header, err := e.encodedHeader()
		if err != nil {
			return 0, err
		}
		added += int64(len(header)+len(padding(e.Size))) + e.Size
	}
	return added, nil
}
