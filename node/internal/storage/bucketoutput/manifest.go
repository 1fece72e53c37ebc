package bucketoutput

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"holdfast/client/blob"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/storage/urlinput"
)

// A manifest has a line of JSON for each file, directory and link. It is the last object that a
// task writes. The cluster keeps it too, as the first entry of a tar that is called the record.
// The record's other entries are the outputs with ownPrefix.

const (
	// ownPrefix starts the top-level names that never become objects, such as those through
	// which the Python package returns a call's result.
	ownPrefix = ".holdfast-"
	// ManifestName is that of the manifest, in a task's directory and in its record.
	ManifestName = urlinput.ManifestName

	// These are the bounds of an input's prefix.
	maxEntries    = 100_000
	maxNamesBytes = 16 << 20

	maxLineBytes = 32 << 10 // a name and a link's target, escaped
	maxETagBytes = 128
	blockBytes   = 512 // of a tar
)

// The types of entries.
const (
	typeFile      = "file"
	typeDirectory = "directory"
	typeSymlink   = "symlink"
)

var tarTypes = map[string]byte{typeFile: tar.TypeReg, typeDirectory: tar.TypeDir, typeSymlink: tar.TypeSymlink}

// entry is a line of a manifest. Only a file has an object.
type entry struct {
	Name    string `json:"name"`
	Type    string `json:"type"`
	Size    int64  `json:"size"`
	ETag    string `json:"etag,omitempty"`
	Target  string `json:"target,omitempty"`
	Mode    string `json:"mode"` // octal
	ModTime int64  `json:"mtime_ns"`
}

func entryOf(h *tar.Header) entry {
	e := entry{Name: h.Name, Size: h.Size, Target: h.Linkname, Mode: strconv.FormatInt(h.Mode, 8), ModTime: h.ModTime.UnixNano()}
	for name, flag := range tarTypes {
		if flag == h.Typeflag {
			e.Type = name
		}
	}
	return e
}

func (e entry) mode() fs.FileMode {
	mode, _ := strconv.ParseUint(e.Mode, 8, 32) // a damaged one gives no permissions
	return fs.FileMode(mode).Perm()
}

func (e entry) header() *tar.Header {
	return &tar.Header{
		Name: e.Name, Typeflag: tarTypes[e.Type], Size: e.Size, Linkname: e.Target,
		Mode: int64(e.mode()), ModTime: time.Unix(0, e.ModTime), Format: tar.FormatPAX,
	}
}

// encodedHeader returns what precedes the entry's content in a tar.
func (e entry) encodedHeader() ([]byte, error) {
	var encoded bytes.Buffer
	err := tar.NewWriter(&encoded).WriteHeader(e.header())
	return encoded.Bytes(), err
}

func padding(size int64) []byte { return make([]byte, -size&(blockBytes-1)) }

// isText reports whether JSON, XML and a terminal can all have a name as it is.
func isText(name string) bool {
	return utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return unicode.IsControl(r) || r == 0xfffe || r == 0xffff })
}

// checkName refuses a name that no object below a URL can have.
func checkName(dir, name string) error {
	_, prefix := urlinput.SplitS3(dir)
	switch {
	case !isText(name):
		return fmt.Errorf("%.100q cannot name an object, because it is not UTF-8 or has a control character", name)
	case len(prefix+name) > fsm.MaxObjectKeyBytes:
		return fmt.Errorf("%.100q cannot name an object, because its key would have more than %d bytes", name, fsm.MaxObjectKeyBytes)
	}
	return cmp.Or(urlinput.CheckKey(name), s3.CheckKey(prefix+name)) // a stored task may have a prefix that an earlier release admitted
}

func validETag(etag string) bool {
	return etag != "" && len(etag) <= maxETagBytes && !strings.ContainsFunc(etag, func(r rune) bool { return r <= ' ' || r > '~' || r == '"' })
}

// check is for an entry that a worker has written.
func (e entry) check(dir string) error {
	valid := tarTypes[e.Type] != 0 && e.Size == 0 && e.ETag == ""
	if e.Type == typeFile {
		valid = e.Size >= 0 && validETag(e.ETag)
	}
	if !valid {
		return fmt.Errorf("the entry %.100q is not valid", e.Name)
	}
	return checkName(dir, e.Name)
}

func encodeManifest(entries []entry) []byte {
	var text bytes.Buffer
	lines := json.NewEncoder(&text)
	lines.SetEscapeHTML(false)
	for _, e := range entries {
		_ = lines.Encode(e) // only strings and numbers
	}
	return text.Bytes()
}

// recordOf returns a record. rest is a whole tar.
func recordOf(manifest []byte, rest blob.Source) blob.Source {
	return func(w io.Writer) error {
		archive := tar.NewWriter(w)
		if err := archive.WriteHeader(&tar.Header{Name: ManifestName, Mode: 0o644, Size: int64(len(manifest))}); err != nil {
			return err
		}
		if _, err := archive.Write(manifest); err != nil {
			return err
		}
		if err := archive.Flush(); err != nil {
			return err
		}
		return rest(w)
	}
}

// errDamaged is wrapped for a record that a worker should not have written.
var errDamaged = errors.New("the manifest of the outputs is damaged")

// entriesOf yields the manifest of a record for the objects below a URL. After the last entry,
// what is left to read of the record is a tar of its other outputs.
func entriesOf(record io.Reader, dir string) iter.Seq2[entry, error] {
	return func(yield func(entry, error) bool) {
		archive := tar.NewReader(record)
		h, err := archive.Next()
		if err == nil && h.Name != ManifestName {
			err = errDamaged
		}
		if err != nil {
			yield(entry{}, err)
			return
		}
		lines := bufio.NewReaderSize(archive, int(min(h.Size+1, maxLineBytes)))
		for count := 0; ; count++ {
			e, err := readEntry(lines, dir)
			if err == io.EOF {
				break
			}
			if err == nil && count == maxEntries {
				err = fmt.Errorf("%w: it is too long", errDamaged)
			}
			if !yield(e, err) || err != nil {
				return
			}
		}
		if _, err := io.ReadFull(record, padding(h.Size)); err != nil {
			yield(entry{}, err)
		}
	}
}

// readEntry returns io.EOF after the last line.
func readEntry(lines *bufio.Reader, dir string) (e entry, _ error) {
	line, err := lines.ReadSlice('\n')
	unended := err == bufio.ErrBufferFull || err == io.EOF && len(line) > 0
	if err != nil && !unended {
		return e, err
	}
	err = json.Unmarshal(line, &e)
	if err = cmp.Or(err, e.check(dir)); err != nil {
		return e, fmt.Errorf("%w: %w", errDamaged, err)
	}
	return e, nil
}
