package workspace

import (
	"context"
	"hash/maphash"
	"io/fs"
	"os"
	"path"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/storage/workcopy/copystore"
	"holdfast/node/internal/storage/workcopy/savefile"
	"holdfast/sandbox"
)

// This file decides who owns the files that the node writes for a sandbox with several users.
// No sandbox may use them meanwhile.

func ownerOf(info fs.FileInfo) sandbox.User {
	st := info.Sys().(*syscall.Stat_t)
	return sandbox.User{UID: st.Uid, GID: st.Gid}
}

// setOwner keeps the mode of a directory. The kernel clears the setuid bit of another file.
func setOwner(root *os.Root, name string, owner sandbox.User) error {
	return root.Lchown(name, int(owner.UID), int(owner.GID))
}

// walkFiles visits a directory and all below it, parents first.
func walkFiles(root *os.Root, visit func(name string, info fs.FileInfo) error) error {
	var walk func(name string) error
	walk = func(name string) error { // fs.WalkDir refuses names that are not UTF-8
		info, err := root.Lstat(name)
		if err != nil {
			return err
		}
		if err := visit(name, info); err != nil || !info.IsDir() {
			return err
		}
		dir, err := root.Open(name)
		if err != nil {
			return err
		}
		children, err := dir.Readdirnames(0)
		dir.Close()
		for i := 0; err == nil && i < len(children); i++ {
			err = walk(path.Join(name, children[i]))
		}
		return err
	}
	return walk(".")
}

// noteNativeSave records in the spec whether a workspace on gVisor starts from a native one's files.
func (l *Launch) noteNativeSave(state *fsm.State) error {
	save := l.Create.From
	if !workcopy.HasUsers(l.Spec) {
		return nil
	}
	if l.unsaved && l.earlier != nil && !workcopy.HasUsers(l.earlier) {
		return pipeline.Errorf(client.CodeConflict, "workspace %[1]s has changes that are not saved yet, so it cannot change its runtime: run 'holdfast workspace save %[1]s' first", l.Create.Name)
	}
	source := l.earlier
	if source == nil {
		source = specOfSave(state, fsm.NamespaceName(l.Spec.Shape.Namespace), save)
	}
	if source == nil || !lacksOwners(source, save) {
		save = ""
	}
	l.Spec.NativeSave = save
	return nil
}

func lacksOwners(source *fsm.Spec, save string) bool {
	return !workcopy.HasUsers(source) || source.NativeSave == save
}

// specOfSave returns the spec of a workspace or a named save that has a save, or nil. It prefers
// one with owners, because a native workspace can start from the save of one on gVisor.
func specOfSave(state *fsm.State, namespace, save string) *fsm.Spec {
	if save == "" {
		return nil
	}
	view := state.View()
	var specs []*fsm.Spec
	for w := range fsm.Workspaces.Scan(view, namespace+"/", "") {
		if w.Blob == save {
			record, _ := state.Workspace(w.Key())
			specs = append(specs, record.Spec())
		}
	}
	for named := range fsm.WorkspaceSaves.Scan(view, namespace+"/", "") {
		if spec := new(fsm.Spec); named.Blob == save && fsm.Unmarshal(named.Spec, spec) == nil {
			specs = append(specs, spec)
		}
	}
	var found *fsm.Spec
	for _, spec := range specs {
		if spec != nil && (found == nil || !lacksOwners(spec, save)) {
			found = spec
		}
	}
	return found
}

// hasNativeFiles reports whether a workspace has moved to gVisor, and not been saved since.
func hasNativeFiles(spec *fsm.Spec, o origin) bool {
	return spec.NativeSave != "" && spec.NativeSave == o.Blob
}

// restoreSave fills a new copy from the workspace's last save.
func (s *Service) restoreSave(ctx context.Context, in *instance, files *copystore.Copy, o origin) error {
	return restoreInto(ctx, in.Attempt, files, s.storedSave(ctx, in, o), hasNativeFiles(in.Spec, o))
}

// restoreInto fills a new copy. native says that the save lacks the owners that the sandbox has.
func restoreInto(ctx context.Context, a *attempt.Attempt, files *copystore.Copy, save copystore.Save, native bool) error {
	// In a shared layer, writing to a file would separate it from its hard links. The steps of a
	// build would then have other results after a cached step than after one that ran.
	save.Private = native || a.Spec.Build
	if err := files.Restore(ctx, save); err != nil || !native {
		return err
	}
	err := sandbox.ReadRootFS(a.Sandbox.RootFS, func(image *os.Root) error {
		return adoptNativeFiles(files.Overlay().Volume.Upper(), image, *a.Sandbox.User)
	})
	if err != nil {
		return err
	}
	return files.Sync()
}

// systemDirs stay root's even if the image lacks them.
var systemDirs = []string{"dev", "etc", "home", "proc", "run", "sys", "tmp", "var", "var/tmp"}

// adoptNativeFiles gives owners to a layer that the one user of a native sandbox wrote. What the
// image has outside /work keeps the image's owner, and the rest is the user's. That user could
// set any setuid bit, without effect, so none is kept.
func adoptNativeFiles(layer, image *os.Root, user sandbox.User) error {
	return walkFiles(layer, func(name string, info fs.FileInfo) error {
		owner := user
		if slices.Contains(systemDirs, name) {
			owner = sandbox.User{}
		}
		if original, err := image.Lstat(name); err == nil && !blob.Within(name, savefile.WorkDir) {
			owner = ownerOf(original)
		}
		if err := setOwner(layer, name, owner); err != nil {
			return err
		}
		const setID = fs.ModeSetuid | fs.ModeSetgid
		if info.Mode().IsRegular() && info.Mode()&setID != 0 {
			return layer.Chmod(name, info.Mode()&^setID)
		}
		return nil
	})
}

// withLowerLayers calls use with the directories of the layers below a copy's volume, the topmost first.
func withLowerLayers(a *attempt.Attempt, files *copystore.Copy, use func(layers []string) error) error {
	return sandbox.ReadRootFS(a.Sandbox.RootFS, func(image *os.Root) error {
		return use(append(files.Overlay().Layers, image.Name()))
	})
}

// giveInputs calls place, and gives a user what that creates in the upper layer's working
// directory. A directory that the sandbox had before, in any layer, keeps its owner, and
// also its mode unless it is the user's.
func giveInputs(work *os.Root, layers []string, user sandbox.User, place func() error) error {
	seed := maphash.MakeSeed()
	identify := func(name string, info fs.FileInfo) [2]uint64 { // an inode's number can be reused
		return [2]uint64{maphash.String(seed, name), info.Sys().(*syscall.Stat_t).Ino}
	}
	earlier := map[[2]uint64]fs.FileMode{}
	err := walkFiles(work, func(name string, info fs.FileInfo) error {
		earlier[identify(name, info)] = info.Mode()
		return nil
	})
	if err != nil {
		return err
	}
	if err := place(); err != nil {
		return err
	}
	return walkFiles(work, func(name string, info fs.FileInfo) error {
		mode, existed := earlier[identify(name, info)]
		owner := ownerOf(info)
		if !existed {
			owner = user
		}
		if !existed && info.IsDir() {
			if below := lowerDirectory(work, layers, name); below != nil {
				mode = below.Mode()
				owner = ownerOf(below)
				existed = true
			}
		}
		if owner != ownerOf(info) {
			if err := setOwner(work, name, owner); err != nil {
				return err
			}
		}
		if existed && mode != info.Mode() && (owner.UID != user.UID || user.UID == 0) {
			return work.Chmod(name, mode)
		}
		return nil
	})
}

// lowerDirectory returns the directory that overlayfs merges with one below the upper layer's
// working directory, or nil.
func lowerDirectory(work *os.Root, layers []string, name string) fs.FileInfo {
	lower, merged := lowerName(work, name)
	for i := 0; merged && i < len(layers); i++ {
		layer, err := os.OpenRoot(layers[i])
		if err != nil {
			continue
		}
		info, err := layer.Lstat(lower)
		layer.Close()
		if err == nil && info.IsDir() {
			return info
		}
		merged = err != nil // another kind of file hides the layers below
	}
	return nil
}

// lowerName returns the path of a directory in the lower layers, which differs if it or a parent
// was renamed. It reports false if the upper layer hides them there.
func lowerName(work *os.Root, name string) (string, bool) {
	attribute := func(key string) string {
		dir, err := work.Open(name)
		if err != nil {
			return ""
		}
		defer dir.Close()
		value := make([]byte, unix.PathMax)
		n, _ := unix.Fgetxattr(int(dir.Fd()), "trusted.overlay."+key, value) // most have none
		return string(value[:max(n, 0)])
	}
	redirect := attribute("redirect")
	switch {
	case attribute("opaque") == "y":
		return "", false
	case path.IsAbs(redirect):
		return redirect[1:], true
	case name == ".":
		return savefile.WorkDir, true
	case redirect == "":
		redirect = path.Base(name)
	}
	parent, merged := lowerName(work, path.Dir(name))
	return path.Join(parent, redirect), merged
}
