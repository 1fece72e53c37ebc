package taskcmd

import (
	"testing"

	"holdfast/sandbox"
)

func TestArchiveEntriesMatchTheSandbox(t *testing.T) {
	if keptFolder != sandbox.KeptFolder || keptList != sandbox.KeptList {
		t.Errorf("archive entries %q and %q differ from the sandbox's", keptFolder, keptList)
	}
}
