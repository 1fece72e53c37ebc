package sandbox

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// addAnnex has mount add a volume's annex, if it has one, to a sandbox. dir is where the volume is attached.
func (s *stage) addAnnex(v *Volume, dir string, mount func(dir string, m protocol.MountTarget) error) error {
	if v.annex == nil {
		return nil
	}
	if err := v.handOver(volumeAnnex, s.user); err != nil {
		return err
	}
	return mount(dir+"/"+volumeAnnex, protocol.MountTarget{Target: AnnexDir, Dir: true, Writable: true})
}

// addVolumeLayers mounts a volume's files over layers, and returns the path. It leaves
// the thread with the file system IDs of the sandbox's user.
func (s *stage) addVolumeLayers(v *Volume, dir string, layers []string, mapping int) (string, error) {
	if err := v.top.Mkdir(volumeFilesWorkDir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	if err := v.handOver(volumeFilesWorkDir, s.user); err != nil {
		return "", err
	}
	lower := make([]string, len(layers))
	for i, layer := range layers {
		var err error
		if lower[i], err = s.attachMapped(layer, linux.ReadOnlyAttrs, mapping); err != nil {
			return "", err
		}
	}
	if err := s.actAsUser(); err != nil {
		return "", err
	}
	// With metacopy, renaming a file or changing its mode does not copy its content.
	mount, err := linux.NewMount("overlay", unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV, [][2]string{
		{"lowerdir", strings.Join(lower, ":")}, {"upperdir", dir + "/" + volumeFiles}, {"workdir", dir + "/" + volumeFilesWorkDir},
		{"redirect_dir", "on"}, {"index", "off"}, {"metacopy", "on"},
	})
	if err != nil {
		return "", err
	}
	tree, err := s.attach(mount)
	if err != nil {
		return "", err
	}
	if v.layered != nil { // of a start that failed
		v.layered.Close()
	}
	v.layered, err = os.OpenRoot(tree)
	return tree, err
}

// volumeFilesWorkDir is overlayfs's own directory for Spec.VolumeLayers. A writable root
// on the same volume has another.
const volumeFilesWorkDir = "files-overlay"
