package sandbox

import (
	"errors"
	"os"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/protocol"
)

// The root of a Spec.Build has only the image's files. All that the runtime needs lies in
// BuildDir, which is a directory of the volume outside the overlay.
const (
	BuildDir = layout.BuildDir
	// BuildMountsDir has the source of each StepMount, named by its index.
	BuildMountsDir = BuildDir + "/mounts"

	buildSecretsDir = BuildDir + "/secrets"

	volumeBuild = "build"
)

// PrepareBuild is PrepareRootFS for an image that is used with Spec.Build, on either runtime.
func PrepareBuild(root *os.Root) error {
	for _, dir := range []string{"/proc", "/sys", BuildDir} {
		if err := makeMountPoint(root, protocol.MountTarget{Target: dir, Dir: true}); err != nil {
			return err
		}
	}
	return nil
}

// IsForBuild reports whether the volume's latest sandbox had Spec.Build.
func (v *Volume) IsForBuild() bool {
	_, err := v.top.Lstat(volumeBuild)
	return err == nil
}

// SetForBuild must be called before the volume is used with Spec.Build, and before it is used
// without that again. It empties BuildDir.
func (v *Volume) SetForBuild(build bool) error {
	if err := RemoveTree(v.top, volumeBuild); err != nil || !build {
		return err
	}
	return errors.Join(v.top.Mkdir(volumeBuild, 0o755), v.top.Chmod(volumeBuild, 0o755))
}
