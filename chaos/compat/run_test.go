//go:build linux

package compat

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
)

var _ = suite.Package(suite.NoRace)

// These tell a rerun of the test binary what to run.
const (
	scriptEnv  = "COMPAT_SCRIPT"
	binaryEnv  = "COMPAT_BINARY"
	releaseEnv = "COMPAT_RELEASE"
)

const scriptTimeout = 3 * time.Minute

// scriptWithRelease is a released script that needs $RELEASE. No other gets it.
const scriptWithRelease = "testdata/mcp-command-results.txtar"

// guards P11
func TestCompatScripts(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	if path := os.Getenv(scriptEnv); path != "" {
		runHere(t, path)
		return
	}
	needRoot(t)
	dir := t.TempDir()
	newBinary := sync.OnceValues(func() (string, error) { return cluster.Built(dir, false) })
	released := filepath.Join(baseline(t, "source"), "chaos/compat")
	for _, s := range readScripts(t) {
		t.Run(s.name(), func(t *testing.T) {
			t.Parallel()
			_, err := os.Stat(filepath.Join(released, s.path))
			isNew := err != nil
			if isNew {
				checkCanFail(t, s)
			}
			checkOnNewBinary(t, s, newBinary)
			if isNew || os.Getenv("FULL") != "" { // otherwise neither the script nor its releases have changed
				checkOnReleases(t, s)
			}
		})
	}
}

// A difference is a change of behaviour, which needs an entry in the changelog.
func TestTaskView(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	needRoot(t)
	binary, err := cluster.Built(t.TempDir(), false)
	if err != nil {
		t.Fatal(err)
	}
	mustPass(t, script{path: "testdata/golden/task-view.txtar"}, binary, "")
}

func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("network namespaces and sandboxes need root")
	}
}

func checkOnNewBinary(t *testing.T, s script, newBinary func() (string, error)) {
	t.Run("new", func(t *testing.T) {
		binary, err := newBinary()
		if err != nil {
			t.Fatal(err)
		}
		mustPass(t, s, binary, "")
	})
}

func checkOnReleases(t *testing.T, s script) {
	if len(s.passes) == 0 {
		t.Fatal(`it lacks a line such as "# passes: 0.10.0"`)
	}
	for _, release := range s.passes {
		t.Run(release, func(t *testing.T) { mustPass(t, s, releasedBinary(t, release), release) })
	}
	for release, directive := range s.fails {
		t.Run(release, func(t *testing.T) {
			out, _ := runInPrivateNetwork(t, s, releasedBinary(t, release), release) // the output names the failure
			if failedLine(out) <= directive {
				t.Errorf("it should fail after line %d:\n%s", directive, out)
			}
		})
	}
}

func mustPass(t *testing.T, s script, binary, release string) {
	out, err := runInPrivateNetwork(t, s, binary, release)
	if err != nil || !bytes.Contains(out, []byte("--- PASS: TestCompatScripts/"+s.name())) {
		t.Errorf("%v\n%s", err, out)
	}
}

// failedLine returns the line at which a script failed, or 0.
func failedLine(out []byte) int {
	match := regexp.MustCompile(`FAIL: \S+\.txtar:(\d+):`).FindSubmatch(out)
	if match == nil {
		return 0
	}
	line, _ := strconv.Atoi(string(match[1]))
	return line
}

// runInPrivateNetwork lets a script use default ports, and keeps its traffic on the machine.
func runInPrivateNetwork(t *testing.T, s script, binary, release string) ([]byte, error) {
	return runUnshared(t, s, binary, release, scriptTimeout)
}

func runUnshared(t *testing.T, s script, binary, release string, timeout time.Duration, flags ...string) ([]byte, error) {
	args := append(flags, "--net", "sh", "-c", `ip link set lo up && exec "$@"`, "sh",
		os.Args[0], "-test.v", "-test.timeout="+timeout.String(), "-test.run=^TestCompatScripts$")
	cmd := exec.CommandContext(t.Context(), "unshare", args...)
	cmd.Env = append(os.Environ(), scriptEnv+"="+s.path, binaryEnv+"="+binary, releaseEnv+"="+release)
	return cmd.CombinedOutput()
}

func runHere(t *testing.T, path string) {
	// A socket's path is limited to about 100 bytes.
	private, err := os.MkdirTemp("", "compat")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(private) })
	if err := os.Symlink(os.Getenv(binaryEnv), filepath.Join(private, "holdfast")); err != nil {
		t.Fatal(err)
	}
	testscript.Run(t, testscript.Params{
		Files: []string{path}, RequireExplicitExec: true, RequireUniqueNames: true, Cmds: commands,
		Setup: func(e *testscript.Env) error {
			e.Setenv("PATH", private+string(filepath.ListSeparator)+e.Getenv("PATH"))
			e.Setenv("HOME", filepath.Join(private, "home"))
			e.Setenv("XDG_RUNTIME_DIR", filepath.Join(private, "run"))
			e.Setenv("TMPDIR", private)
			if path == scriptWithRelease {
				e.Setenv("RELEASE", os.Getenv(releaseEnv))
			}
			return os.Mkdir(e.Getenv("HOME"), 0o700)
		},
	})
}
