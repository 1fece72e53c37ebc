package e2e

import (
	"os/exec"
	"testing"
	"time"

	"holdfast/chaos/suite"
)

// guards P11
func TestCompatSlurmJobs(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	t.Parallel()
	released := releasedBinary(t, 11)
	if !inPrivateNetwork(t) {
		return
	}
	dir := scratch(t)
	cmd := exec.CommandContext(bounded(t), "bash", "testdata/slurm/upgrade.sh", released, program, dir)
	cmd.Env, cmd.WaitDelay = []string{"PATH=/usr/bin:/bin:/usr/sbin", "HOME=" + dir, "XDG_RUNTIME_DIR=" + dir, "HOLDFAST_CPU_MILLIS=8000"}, time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
