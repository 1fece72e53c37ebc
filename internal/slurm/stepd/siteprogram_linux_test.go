package stepd

import (
	"fmt"
	"os"
	"os/exec"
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

func TestSitesProgramCanCallOurs(t *testing.T) {
	if os.Getenv("OUR_SSHARE") != "" {
		fmt.Println("ours", preferSitesProgram("sshare"))
		os.Exit(0)
	}
	site := t.TempDir()
	const wrapper = `echo site; [ -z "$CALLED" ] && CALLED=1 exec "$OUR_SSHARE" "$@"`
	if err := os.WriteFile(site+"/sshare", []byte(wrapper), 0o755); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = []string{"PATH=" + site, "OUR_SSHARE=" + os.Args[0]}
	if out, err := cmd.Output(); err != nil || string(out) != "site\nours <nil>\n" {
		t.Errorf("got %q, %v", out, err)
	}
}
