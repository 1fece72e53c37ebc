package imagebuild

import (
	"archive/tar"
	"io"
	"strings"
	"testing"
)

// A step keeps the names of links, and a gzip of 1 KiB holds a name of 1 MiB.
func TestCopyRefusesNamesThatNoFileHas(t *testing.T) {
	longest, tooLong := strings.Repeat("a", maxNameBytes), strings.Repeat("a", 1<<19)
	for _, c := range []struct {
		name, target string
		refused      bool
	}{{longest, longest, false}, {"link", tooLong, true}, {tooLong, "/etc", true}} {
		step := Copy{Sources: []string{"."}, Archive: func(w io.Writer) error {
			archive := tar.NewWriter(w)
			if err := archive.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: c.name, Linkname: c.target}); err != nil {
				return err
			}
			return archive.Close()
		}}
		_, _, err := step.examine(t.Context())
		if (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "longer than") {
			t.Errorf("a name of %d bytes and a target of %d: %.200v", len(c.name), len(c.target), err)
		}
	}
}
