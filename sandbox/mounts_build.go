package sandbox

import (
	"os"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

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
