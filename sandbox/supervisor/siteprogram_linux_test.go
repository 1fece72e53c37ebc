package supervisor

import (
	"os"
	"testing"
)

func TestSitesProgramIsOutsideUsrBin(t *testing.T) {
	site, other := t.TempDir(), t.TempDir()
	if err := os.WriteFile(site+"/env", nil, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("/usr/bin", other+"/link"); err != nil {
		t.Fatal(err)
	}
	for search, want := range map[string]string{
		"/usr/bin": "", "/usr/bin/:" + other + "/link:" + other: "", "/usr/bin:" + other + ":" + site: site + "/env",
	} {
		if got, found := findSitesProgram("env", search); got != want || found != (want != "") {
			t.Errorf("in %s: %q, %v", search, got, found)
		}
	}
}
