package workdir

import (
	"archive/tar"
	"bytes"
	"errors"
	"io/fs"
	"os"
	"slices"
	"syscall"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/safetar"
	"holdfast/sandbox"
)

const (

	// keyTableName is hidden, has no extension and is outside the steps' directories, so that a command's patterns miss it.
	// It is a link, so that a search for files misses it too.
	keyTableName   = ".holdfast-keys"
	keyTableTarget = sandbox.AnnexDir + "/" + keyTableName
	// pieceBytes keeps a page of inputs within a message.
	pieceBytes = 256 << 10
)

// KeyTable returns the inputs that give a task the table of the keys of its other inputs.
func KeyTable(text []byte) (inputs []Input) {
	for piece := range slices.Chunk(text, pieceBytes) {
		inputs = append(inputs, Input{Input: fsm.Input{Name: keyTableName}, Data: piece, Piece: len(inputs) + 1})
	}
	return inputs
}

// keyTable is the table of one attempt.
type keyTable struct {
	open func() (*os.Root, error) // returns the directory for its file
	dir  *os.Root                 // nil unless the attempt has a table
}

// plainKeyTable is for a working directory without an annex, which gets the file itself.
func plainKeyTable(root *os.Root) *keyTable {
	return &keyTable{open: func() (*os.Root, error) { return root, nil }}
}

func (t *keyTable) addPiece(in resolvedInput) (err error) {
	if in.Piece == 1 {
		if t.dir, err = t.open(); err != nil {
			return err
		}
		return blob.ReplaceFile(t.dir, keyTableName, 0o644, bytes.NewReader(in.Data))
	}
	f, err := t.dir.OpenFile(keyTableName, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(in.Data)
	return errors.Join(err, f.Close())
}

// link puts the table into the working directory, in place of one that came with an earlier task's outputs.
func (t *keyTable) link(root *os.Root) error {
	if t.dir == nil {
		return nil
	}
	if err := root.Remove(keyTableName); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return root.Symlink(keyTableTarget, keyTableName)
}

// removeKeyTable keeps the table out of outputs such as "*", with which it would reach the next step.
func removeKeyTable(root *os.Root, spec *fsm.Spec) {
	if spec.Element != nil && spec.Element.HasSources && !slices.Contains(spec.Outputs, keyTableName) {
		_ = root.Remove(keyTableName) // most tasks have none
	}
}

// replaceLinks copies the table to where the command has made its link an output, as with mv.
// It can only warn of a link inside an archive.
func (t *keyTable) replaceLinks(root *os.Root, spec *fsm.Spec) (warning string) {
	if t.dir == nil {
		return ""
	}
	removeKeyTable(root, spec)
	var links, archives []string
	collect := func(skipped error) {
		if entry, ok := errors.AsType[*safetar.EntryError](skipped); ok {
			if target, _ := root.Readlink(entry.Name); target == keyTableTarget {
				links = append(links, entry.Name)
			}
		}
	}
	found := outputsIn(root, spec)
	if len(found) == 0 {
		return ""
	}
	// Storing the outputs meets the same errors, and reports the links that remain.
	options := blob.PackOptions{Paths: found, Unsafe: collect, Lost: collect, Dirs: []string{Path}, AnyName: true}
	_ = blob.Walk(root, options, func(h *tar.Header, from string) error {
		if h.Typeflag == tar.TypeReg && len(archives) < maxSearchedArchives && tarName.MatchString(from) {
			archives = append(archives, from)
		}
		return nil
	})
	for _, name := range links {
		if err := t.copyTo(root, name); err != nil {
			break
		}
	}
	return warnOfArchivedLink(root, archives)
}

func (t *keyTable) copyTo(root *os.Root, name string) error {
	f, err := t.dir.OpenFile(keyTableName, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return errors.New("the command has replaced the table of keys")
	}
	return blob.ReplaceFile(root, name, 0o644, f)
}
