package storage

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCheckInPlace(t *testing.T) {
	dir := privateDir(t)
	s := create(t, options(dir))
	for _, name := range []string{logFile, "log.journal", identityFile} {
		path := filepath.Join(dir, name)
		must(t, os.Rename(path, path+".away"))
		if s.CheckInPlace() == nil {
			t.Errorf("the loss of %s goes unnoticed", name)
		}
		must(t, os.WriteFile(path, nil, 0o600))
		if name != identityFile && s.CheckInPlace() == nil {
			t.Errorf("another %s goes unnoticed", name)
		}
		must(t, os.Rename(path+".away", path))
		must(t, s.CheckInPlace())
	}
}
