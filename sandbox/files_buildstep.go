package sandbox

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
)

// StepMount is a file or directory that one step of a build sees.
type StepMount struct {
	Target   string
	ReadOnly bool

	// Secret names one of Spec.Secrets, which is mounted with Owner and Mode. Without it the
	// source is in BuildMountsDir.
	Secret string
	Owner  User
	Mode   fs.FileMode
}

// Step is what the root of a Spec.Build has only while a command runs. As in BuildKit, that is
// mounts, and empty stubs below those that had no mount point.
type Step struct {
	mounts []int                // descriptors
	undo   []func(*Files) error // in the order of the changes
}

const sharedMemoryDir = "/dev/shm"

// BeginStep prepares the root for one command. f must be root's, and reach the whole sandbox.
// The caller must call End and Close, also after an error.
func (f *Files) BeginStep(workDir string, mounts []StepMount) (*Step, error) {
	s := &Step{}
	_, _ = f.MkdirAll(workDir) // the command reports one that is missing
	s.undo = append(s.undo, resetRoot)
	for _, dir := range []string{"/dev", sharedMemoryDir} {
		if err := s.removeNewEntries(f, dir); err != nil {
			return s, err
		}
	}
	if f.native != nil {
		s.addOneUserFiles(f)
	}
	for _, name := range []string{"hosts", "resolv.conf"} {
		if slices.ContainsFunc(mounts, func(m StepMount) bool { return m.Target == "/etc/"+name }) {
			continue
		}
		// An image may have anything there, and most steps need neither.
		_ = s.mountContent(f, StepMount{Target: "/etc/" + name, Mode: 0o644}, []byte(layout.EtcFiles[name]))
	}
	first := len(s.mounts)
	for i, m := range mounts {
		if err := s.add(f, i, m); err != nil {
			return s, fmt.Errorf("mount %.200q: %w", m.Target, err)
		}
	}
	_, _ = f.MkdirAll(workDir) // a mount may have hidden it
	// Last, because one mount may need a stub in another.
	for i, m := range mounts {
		if !m.ReadOnly {
			continue
		}
		if err := f.makeReadOnly(s.mounts[first+i]); err != nil {
			return s, fmt.Errorf("make %.200q read-only: %w", m.Target, err)
		}
	}
	return s, nil
}

// End removes what BeginStep added, and what the command left where no save would have it.
func (s *Step) End(f *Files) (err error) {
	for _, undo := range slices.Backward(s.undo) {
		err = cmp.Or(err, undo(f))
	}
	return err
}

// Close releases the step's descriptors.
func (s *Step) Close() { linux.CloseAll(s.mounts) }

// resetRoot gives the root directory the owner and mode that it has after a restore.
func resetRoot(f *Files) error {
	root, err := f.Open("/", os.O_RDONLY)
	if err != nil {
		return err
	}
	defer root.Close()
	return f.setOwnerAndMode(root, User{}, 0o755)
}

func (f *Files) setOwnerAndMode(file *os.File, owner User, mode fs.FileMode) error {
	if f.native != nil { // its one user owns every file, and cannot override permissions
		return file.Chmod(mode | 0o400)
	}
	return errors.Join(file.Chown(owner.ids()), file.Chmod(mode))
}

func (f *Files) names(dir string) ([]string, error) {
	file, err := f.Open(dir, os.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	names, err := file.Readdirnames(0)
	slices.Sort(names)
	return names, err
}

// removeNewEntries has End remove what a directory gains until then.
func (s *Step) removeNewEntries(f *Files, dir string) error {
	before, err := f.names(dir)
	if err != nil {
		return err
	}
	s.undo = append(s.undo, func(f *Files) error {
		after, err := f.names(dir)
		for _, name := range after {
			if _, old := slices.BinarySearch(before, name); !old {
				err = cmp.Or(err, f.changeEntry(dir+"/"+name, ForceRemoveTree))
			}
		}
		return err
	})
	return nil
}

// changeEntry calls change with the parent of a path, and restores that directory's time.
func (f *Files) changeEntry(name string, change func(dir *os.Root, base string) error) error {
	parent, base := path.Split(name)
	dir, err := f.Dir(parent)
	if err != nil {
		return err
	}
	defer dir.Close()
	info, err := dir.Stat(".")
	if err != nil {
		return err
	}
	if err := change(dir, base); err != nil {
		return err
	}
	_ = dir.Chtimes(".", time.Time{}, info.ModTime()) // not worth the build
	return nil
}

// addTemporary creates what End removes, unless the command has put something into it or in its place.
func (s *Step) addTemporary(f *Files, name string, create func(dir *os.Root, base string) error) error {
	var created fs.FileInfo
	err := f.changeEntry(name, func(dir *os.Root, base string) (err error) {
		if err := create(dir, base); err != nil {
			return err
		}
		created, err = dir.Lstat(base)
		return err
	})
	if err != nil {
		return err
	}
	remove := func(dir *os.Root, base string) error {
		now, err := dir.Lstat(base)
		if err != nil {
			return err
		}
		unchanged := now.Mode().Type() == created.Mode().Type() && (now.IsDir() || now.Size() == created.Size())
		if !unchanged {
			return nil
		}
		return dir.Remove(base)
	}
	s.undo = append(s.undo, func(f *Files) error {
		_ = f.changeEntry(name, remove) // it may be gone, or not empty
		return nil
	})
	return nil
}

func newDir(dir *os.Root, base string) error { return dir.Mkdir(base, 0o755) }

func newFile(text string) func(*os.Root, string) error {
	return func(dir *os.Root, base string) error {
		file, err := dir.OpenFile(base, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
		if err != nil {
			return err
		}
		_, err = file.WriteString(text)
		return errors.Join(err, file.Close())
	}
}

// addOneUserFiles lends a step what PrepareWritable adds, where the image has the directory and not the file.
func (s *Step) addOneUserFiles(f *Files) {
	for name, text := range oneUserFiles {
		_ = s.addTemporary(f, "/"+name, newFile(text))
	}
	_ = s.addTemporary(f, layout.SudoPath, func(dir *os.Root, base string) error { return dir.Symlink(layout.BuildSudoPath, base) })
}

func (s *Step) add(f *Files, index int, m StepMount) error {
	if m.Secret != "" {
		value, err := f.ReadFile(buildSecretsDir+"/"+m.Secret, maxSecretBytes)
		if err != nil {
			return err
		}
		return s.mountContent(f, m, value)
	}
	dir, err := f.Open(BuildDir, unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer dir.Close()
	confined := &Files{root: dir, within: BuildDir}
	source, err := confined.Open(fmt.Sprint(BuildMountsDir, "/", index), unix.O_PATH)
	if err != nil {
		return err
	}
	defer source.Close()
	return s.mount(f, source, m.Target)
}

// mountContent mounts a file that is in memory, and has no other name.
func (s *Step) mountContent(f *Files, m StepMount, content []byte) error {
	dir, err := f.Dir(sharedMemoryDir)
	if err != nil {
		return err
	}
	defer dir.Close()
	name := rand.Text()
	file, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer dir.Remove(name)
	defer file.Close()
	if _, err := file.Write(content); err != nil {
		return err
	}
	if err := f.setOwnerAndMode(file, m.Owner, m.Mode.Perm()); err != nil {
		return err
	}
	return s.mount(f, file, m.Target)
}

func (s *Step) mount(f *Files, source *os.File, target string) error {
	info, err := source.Stat()
	if err != nil {
		return err
	}
	point, err := s.openMountPoint(f, target, info.IsDir())
	if err != nil {
		return err
	}
	defer point.Close()
	if covered, err := point.Stat(); err != nil || covered.IsDir() != info.IsDir() {
		return cmp.Or(err, errors.New("only one of the source and the target is a directory"))
	}
	mount, err := f.bind(source, point)
	if err != nil {
		return err
	}
	s.mounts = append(s.mounts, mount)
	s.undo = append(s.undo, func(f *Files) error { return f.unmount(mount) })
	return nil
}

// maxStepChanges bounds the stubs, of which links could otherwise demand any number.
const maxStepChanges = 4096

// openMountPoint follows links, and creates stubs for what is missing.
func (s *Step) openMountPoint(f *Files, name string, isDir bool) (*os.File, error) {
	var missing []string // the deepest first
	for next := name; next != ""; {
		resolved, err := f.Follow(next)
		if err != nil {
			return nil, err
		}
		found, err := f.Open(resolved, unix.O_PATH)
		found.Close()
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
		if len(s.undo)+len(missing) >= maxStepChanges {
			return nil, errors.New("too many directories are missing")
		}
		resolved = strings.TrimRight(resolved, "/")
		missing = append(missing, resolved)
		parent, _ := path.Split(resolved)
		next = strings.TrimRight(parent, "/")
	}
	for i, stub := range slices.Backward(missing) {
		create := newDir
		if i == 0 && !isDir {
			create = newFile("")
		}
		if err := s.addTemporary(f, stub, create); err != nil {
			return nil, err
		}
	}
	return f.Open(name, unix.O_PATH)
}
