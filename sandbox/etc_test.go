package sandbox

import (
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/sandbox/internal/etcfiles"
)

// What others may not read stays unread: the launcher is nobody on the host.
func TestEtcShowsNothingClosed(t *testing.T) {
	needRoot(t)
	root := rootFolder(t)
	dir := filepath.Join(root, "etc/java-99-openjdk")
	for _, err := range []error{
		os.MkdirAll(dir+"/closed", 0o755), os.WriteFile(dir+"/open", []byte("open"), 0o644),
		os.WriteFile(dir+"/key", []byte("secret"), 0o600), os.WriteFile(dir+"/closed/x", []byte("secret"), 0o644), os.Chmod(dir+"/closed", 0o700),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	r, err := newRuntime(Config{CgroupParent: newParent(), Root: root}, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	o := runSpec(t, r, shell("cd /etc/java-99-openjdk && echo * closed/* && read x < open; echo $x; : > new"))
	if o.stdout != "closed open closed/*\nopen\n" || o.ExitCode == 0 {
		t.Errorf("%s", o)
	}
}

func TestEtcNamesUTC(t *testing.T) {
	needRoot(t)
	r := runtimeOf(t, Config{}, 0)
	wantOutput(t, runSpec(t, r, shell("readlink /etc/localtime")), "/usr/share/zoneinfo/Etc/UTC\n")
}

func TestEtcFollowsTheHost(t *testing.T) {
	needRoot(t)
	root := rootFolder(t)
	put := func(name, text string, mode os.FileMode) {
		name = filepath.Join(root, "etc", name)
		mustDo(t, os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name+"~", []byte(text+"\n"), mode), os.Rename(name+"~", name))
	}
	const bundle = "ssl/certs/ca-certificates.crt"
	put(etcfiles.LibraryCache, "libraries", 0o644)
	put("services", "services", 0o644)
	r := runtimeOf(t, Config{CgroupParent: newParent(), Root: root, Warm: 1}, 0)
	show := shell(`cd /etc; for f in hostname ld.so.cache services protocols ` + bundle + `; do [ -e $f ] && read x <$f && echo $x; done`)
	wantOutput(t, runSpec(t, r, show), "sandbox\nlibraries\nservices\n")
	running, _, _ := start(t, r, Spec{Command: []string{"idle"}, Idle: true})
	defer running.Wait()
	defer running.Kill(EndCancelled)

	put(etcfiles.LibraryCache, "more libraries", 0o644)
	put(bundle, "one CA", 0o644)
	put("protocols", "for root and its group", 0o640)
	mustDo(t, os.Remove(root+"/etc/services"))
	wantOutput(t, runSpec(t, r, show), "sandbox\nmore libraries\none CA\n")

	put(bundle, "two CAs", 0o644)
	p, err := running.Exec(t.Context(), Command{Command: show.Command, NoStdin: true})
	mustDo(t, err)
	var out strings.Builder
	p.Wait(&out, os.Stderr)
	if want := "sandbox\nmore libraries\ntwo CAs\n"; out.String() != want {
		t.Errorf("a running sandbox has %q, want %q", &out, want)
	}
}

// guards P7
func TestEtcShowsOnlyWhatPackagesShip(t *testing.T) {
	needRoot(t)
	if _, err := os.Stat("/usr/bin/dpkg-query"); err != nil {
		t.Skip("needs dpkg")
	}
	root := rootFolder(t)
	put := func(name, text string) {
		mustDo(t, os.MkdirAll(filepath.Dir(root+name), 0o755), os.WriteFile(root+name, []byte(text), 0o644))
	}
	sum := func(text string) string { return fmt.Sprintf("%x", md5.Sum([]byte(text))) }
	status := "Package: app\nStatus: install ok installed\nVersion: 1\nArchitecture: all\nConffiles:\n"
	install := func(names ...string) {
		for _, name := range names {
			put("/etc/app/"+name, "stock")
			status += " /etc/app/" + name + " " + sum("stock") + "\n"
		}
		put("/var/lib/dpkg/status", status)
	}
	install("unchanged", "edited", "closed", "named")
	for _, name := range []string{"edited", "named", "named-closed", "local", "filled-in"} {
		put("/etc/app/"+name, "secret")
	}
	put("/etc/app/template", "stock")
	put("/var/lib/ucf/hashfile", sum("stock")+"  /etc/app/template\n"+sum("secret")+"  /etc/app/filled-in\n")
	put("/var/lib/dpkg/info/app.md5sums", sum("stock")+"  usr/share/app/template\n")
	app := root + "/etc/app/"
	mustDo(t, os.Chmod(app+"closed", 0o640), os.Chmod(app+"named-closed", 0o640), os.Symlink("unchanged", app+"link"), os.Symlink("/srv/secret", app+"outward"))

	r := runtimeOf(t, Config{Root: root, Etc: []string{"/etc/app/named-closed", "/etc/missing", "/etc/app/named"}}, 0)
	list := shell("cd /etc/app; echo *")
	wantOutput(t, runSpec(t, r, list), "link named template unchanged\n")
	install("later")
	wantOutput(t, runSpec(t, r, list), "later link named template unchanged\n")
	mustDo(t, os.Chmod(app+"later", 0o600))
	wantOutput(t, runSpec(t, r, list), "link named template unchanged\n")
	put("/etc/app/template", "secret")
	mustDo(t, os.Remove(app+"link"))
	wantOutput(t, runSpec(t, r, list), "named unchanged\n")
	mustDo(t, os.Chmod(app+"later", 0o644))
	wantOutput(t, runSpec(t, r, list), "later named unchanged\n")
}

// guards P7
func TestEtcForgetsWhatIsClosedOrRemoved(t *testing.T) {
	needRoot(t)
	root := rootFolder(t)
	files := []string{"/etc/fonts/conf.d/a", "/etc/fonts/conf.d/b", "/etc/named/deep/c", "/etc/named/deep/d", "/etc/named/shut/e", "/etc/protocols"}
	for _, name := range files {
		mustDo(t, os.MkdirAll(filepath.Dir(root+name), 0o755), os.WriteFile(root+name, nil, 0o644))
	}
	r := runtimeOf(t, Config{Root: root, Etc: []string{"/etc/named"}}, 0)
	count := shell("n=0; for f in " + strings.Join(files, " ") + "; do [ -e $f ] && n=$((n+1)); done; echo $n")
	closeFile := func(name string) error { return os.Chmod(name, 0o600) }
	closeDir := func(name string) error { return os.Chmod(filepath.Dir(name), 0o700) }
	wantOutput(t, runSpec(t, r, count), fmt.Sprintln(len(files)))
	for i, hide := range []func(string) error{closeFile, os.Remove, closeFile, os.Remove, closeDir, closeFile} {
		mustDo(t, hide(root+files[i]))
		wantOutput(t, runSpec(t, r, count), fmt.Sprintln(len(files)-i-1))
	}
}

func TestValidEtc(t *testing.T) {
	for name, valid := range map[string]bool{
		"/etc/R": true, "/etc/R/": true, "R": false, "/etc": false, "/etc/": false, "/etc/../root": false, "/etc/passwd": false, "/etc/alternatives/cc": false,
	} {
		if err := ValidEtc([]string{name}); (err == nil) != valid {
			t.Errorf("%q: %v", name, err)
		}
	}
}
