package workdir

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"sync"
	"syscall"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/private"
	"holdfast/node/internal/framework/attempt"
)

// Every viewer can read a task's outputs, but only its owner its uploads. So the outputs lack the
// uploaded credentials that the command has not changed, also where it has copied their directory.

const (
	// fingerprintBytes of a file's start, and its size, identify it. Stores of credentials are smaller.
	fingerprintBytes = 64 << 10
	// maxCredentials bounds the files with listed names in an attempt's uploads. With more, every output with a listed name is left out.
	maxCredentials = 8192
	// maxCarried bounds the files that are held open while a checkpoint takes the place of the inputs.
	maxCarried = 256
	// withheldShown names fit in a task's message.
	withheldShown = 3
)

type fingerprint [16]byte

// fingerprintOf reports false for all but a regular file.
func fingerprintOf(root *os.Root, name string) (_ fingerprint, ok bool) {
	info, err := root.Lstat(name)
	if err != nil || !info.Mode().IsRegular() {
		return fingerprint{}, false
	}
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return fingerprint{}, false
	}
	defer f.Close()
	sum := sha256.New()
	fmt.Fprintln(sum, info.Size())
	_, err = io.Copy(sum, io.LimitReader(f, fingerprintBytes))
	return fingerprint(sum.Sum(nil)), err == nil
}

// inputCredentials are the credentials among an attempt's uploads. Whether git tracks one is
// judged by the inputs, since the command may add it. A nil pointer has none.
type inputCredentials struct {
	known     map[fingerprint]bool
	listed    int           // files with listed names
	unchecked []string      // those of the latest input
	copies    *private.Tree // of the directory with the copied inputs

	// layers have shared uploads. They never change, so they are searched only once an output has a listed name.
	layers       []string
	searchLayers sync.Once
	layersErr    error
}

// watchCredentials returns nil for a task without outputs.
func watchCredentials(spec *fsm.Spec) *inputCredentials {
	if len(spec.Outputs) == 0 {
		return nil
	}
	return &inputCredentials{known: map[fingerprint]bool{}}
}

// watches reports whether an input is an upload that could get into the outputs.
func (c *inputCredentials) watches(in resolvedInput) bool {
	return c != nil && in.Input.Task == 0 && in.Input.Remote == nil && !in.Snapshot
}

// noteName is told of each file of an upload.
func (c *inputCredentials) noteName(name string) {
	if !private.MayHoldCredentials("/", name) {
		return
	}
	c.listed++
	if c.listed <= maxCredentials {
		c.unchecked = append(c.unchecked, name)
	}
}

// record looks at the noted files, once their whole input is there and before the command can change them.
func (c *inputCredentials) record(root *os.Root, tree *private.Tree) {
	for _, name := range c.unchecked {
		if found, ok := fingerprintOf(root, name); ok && tree.HasCredentials(name) {
			c.known[found] = true
		}
	}
	c.unchecked = nil
}

// copyInput is the function of that name, and records the credentials of an upload.
func (c *inputCredentials) copyInput(ctx context.Context, a *attempt.Attempt, root *os.Root, in resolvedInput, replace bool) error {
	if !c.watches(in) {
		return copyInput(ctx, a, root, in, replace, nil)
	}
	noteEntry := func(h *tar.Header) { c.noteName(path.Join(in.Input.Name, h.Name)) }
	if err := copyInput(ctx, a, root, in, replace, noteEntry); err != nil {
		return err
	}
	if !in.Input.Archive {
		c.noteName(in.Input.Name)
	}
	if c.copies == nil {
		c.copies = private.InRoot(root)
	}
	c.record(root, c.copies)
	return nil
}

func (c *inputCredentials) searchLayer(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	err = fs.WalkDir(blob.FS(root), ".", func(name string, _ fs.DirEntry, err error) error {
		c.noteName(name)
		return err
	})
	c.record(root, private.InRoot(root))
	return err
}

// find returns the file to which an output leads if that is an unchanged credential, and otherwise "".
// It is safe for concurrent use once the inputs are placed.
func (c *inputCredentials) find(root *os.Root, output string) string {
	if c == nil {
		return ""
	}
	file, inside := blob.ResolveLinks(root.Readlink, []string{Path}, output)
	if !inside || !private.MayHoldCredentials("/", file) && !private.MayHoldCredentials("/", output) {
		return ""
	}
	c.searchLayers.Do(func() {
		for _, dir := range c.layers {
			c.layersErr = errors.Join(c.layersErr, c.searchLayer(dir))
		}
	})
	found, isFile := fingerprintOf(root, file)
	knowsAll := c.layersErr == nil && c.listed <= maxCredentials
	if isFile && (c.known[found] || !knowsAll) {
		return file
	}
	return ""
}

// orNil spares the outputs of most tasks the search.
func (c *inputCredentials) orNil() *inputCredentials {
	if c == nil || len(c.known)+len(c.layers) == 0 && c.listed <= maxCredentials {
		return nil
	}
	return c
}

// withheldNote names the outputs that were left out. It does not use skippedNote, for which the Python package raises an error.
func withheldNote(names []string) string {
	note := fmt.Sprintf("the outputs leave out unchanged inputs that usually hold credentials: %.100q", names[:min(len(names), withheldShown)])
	if len(names) > withheldShown {
		note += " and others"
	}
	return note
}

// carried are the open credentials that a checkpoint lacks although they lie in the outputs, by name.
type carried map[string]*os.File

// add opens those that a directory of inputs has.
func (files carried) add(c *inputCredentials, dir *os.Root, spec *fsm.Spec) error {
	if c == nil {
		return nil
	}
	for _, output := range outputsIn(dir, spec) {
		err := fs.WalkDir(blob.FS(dir), output, func(name string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return nil // such as a link that leads nowhere
			}
			file := c.find(dir, name)
			if file == "" || files[name] != nil {
				return nil
			}
			if len(files) == maxCarried {
				return fmt.Errorf("over %d inputs with credentials lie in the outputs: name only what the command writes", maxCarried)
			}
			f, err := dir.Open(file)
			if err == nil {
				files[name] = f
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// restore writes those in whose place the checkpoint has nothing.
func (files carried) restore(root *os.Root) error {
	for name, f := range files {
		info, err := f.Stat()
		if err != nil {
			return err
		}
		if _, err := root.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		in := resolvedInput{Input: fsm.Input{Name: name, Mode: uint32(info.Mode().Perm())}, ModTime: info.ModTime().UnixNano()}
		if err := placeFile(root, in, false, f); err != nil {
			return err
		}
	}
	return nil
}

func (files carried) close() {
	for _, f := range files {
		f.Close()
	}
}
