package sandbox

import (
	"cmp"
	"os"

	"holdfast/sandbox/internal/protocol"
)

// AnnexDir is where a sandbox sees the annex of its Spec.Volume.
const AnnexDir = "/.holdfast-annex"

const volumeAnnex = "annex"

// Annex returns a second directory of the volume, for files that must not be found below its
// target. A sandbox has it at AnnexDir only if the first call precedes its start. It is open until Close.
func (v *Volume) Annex() (*os.Root, error) {
	if v.annex != nil {
		return v.annex, nil
	}
	if err := cmp.Or(v.top.Mkdir(volumeAnnex, 0o755), v.top.Chmod(volumeAnnex, 0o755)); err != nil {
		return nil, err
	}
	var err error
	v.annex, err = v.top.OpenRoot(volumeAnnex)
	return v.annex, err
}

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
