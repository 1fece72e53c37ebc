package translate

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestProgramsThatTheJobMayLackAreListed(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	for name, mode := range map[string]os.FileMode{"conda/python3": 0o755, "conda/README": 0o644, "lab/bin/own": 0o755} {
		err = errors.Join(err, os.MkdirAll(filepath.Dir(top+"/"+name), 0o755), os.WriteFile(top+"/"+name, nil, mode))
	}
	for link, target := range map[string]string{"python": top + "/conda/python3", "indirect": "python", "alias": "own", "system": "/bin/sh", "stale": "/nowhere"} {
		err = errors.Join(err, os.Symlink(target, top+"/lab/bin/"+link))
	}
	if err != nil {
		t.Fatal(err)
	}
	s, _ := submission("true")
	s.Resolve = filepath.EvalSymlinks
	b := &builder{Submission: s}
	b.mount(top+"/lab", top+"/lab", true)
	got := b.programsAtRisk([]string{strings.ReplaceAll("PATH=.:TOP/lab/bin:TOP/absent:/usr/bin:TOP/conda", "TOP", top)})
	if want := map[string][]string{top + "/conda": {"python3"}, top + "/lab/bin": {"indirect", "python"}}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestLogMayGoToAnOfferedPath(t *testing.T) {
	for log, accepted := range map[string]bool{"/proj/logs/%j": true, "/srv/log": true, "/tmp/log": false, "/var/tmp/log": false, "/dev/shm/log": false, "/usr/log": false} {
		s, _ := submission("#SBATCH -o " + log)
		s.Cluster.Offered = []string{"/", "/proj", "/tmp"}
		if _, _, err := s.Job(); (err == nil) != accepted {
			t.Errorf("%s: %v", log, err)
		}
	}
}
