package translate

import (
	"strings"
	"testing"
)

func TestSharedWorkTakesThePlaceOfADisk(t *testing.T) {
	for dir, shared := range map[string]bool{"/work": true, "/work/ada": true, "/workspace": false} {
		job, warnings, err := jobOf("#SBATCH --tmp=1G --chdir=" + dir)
		if err != nil {
			t.Fatal(err)
		}
		warned := strings.Contains(strings.Join(warnings, "\n"), "job.sh:2: --tmp=1G")
		if disk := job.Steps[0].DiskBytes; (disk == 0) != shared || warned != shared {
			t.Errorf("%s: a disk of %d bytes, and the warnings %q", dir, disk, warnings)
		}
	}
}
