package sandbox

import (
	"errors"
	"os"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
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

// SecretsDir returns where the sandbox has its secrets.
func (s *Spec) SecretsDir() string { return secretsDir(s.Build) }

func secretsDir(build bool) string {
	if build {
		return buildSecretsDir
	}
	return SecretsFolder
}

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

// openBuildDir returns a detached mount for BuildDir, with mount points for the secrets and a program.
func (s *stage) openBuildDir(v *Volume, program string, mapping int) (*os.File, error) {
	dir, err := s.attachVolume(v)
	if err != nil {
		return nil, err
	}
	root, err := v.top.OpenRoot(volumeBuild)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	for _, m := range []protocol.MountTarget{{Target: BuildMountsDir, Dir: true}, {Target: buildSecretsDir, Dir: true}, {Target: program}} {
		m.Target = m.Target[len(BuildDir):]
		if err := makeMountPoint(root, m); err != nil {
			return nil, err
		}
	}
	return linux.CloneMount(dir+"/"+volumeBuild, 0, mapping)
}

// addBuildDir gives a native sandbox its BuildDir, ahead of the mounts within it.
func (s *stage) addBuildDir(v *Volume, mapping int) error {
	dir, err := s.openBuildDir(v, layout.BuildSudoPath, mapping)
	if err != nil {
		return err
	}
	s.files = append([]*os.File{dir}, s.files...)
	s.targets = append([]protocol.MountTarget{{Target: BuildDir, Dir: true, Writable: true}}, s.targets...)
	return s.addSudo(layout.BuildSudoPath)
}
