//go:build gvisor

package e2e

import (
	"bytes"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"holdfast/chaos/suite"
)

func TestBuildStepsSeeWhatTheyWouldInDocker(t *testing.T) {
	suite.Mark(t, suite.Full)
	all := startMachines(t, 1)
	cases, err := txtar.ParseFile("testdata/buildsteps.txtar")
	all.ok(err)
	dir := t.TempDir()
	all.ok(txtar.Write(cases, dir))
	_, err = all.try("hidden", "secret", "set", "token")
	all.ok(err)
	for _, runtime := range []string{"native", "gvisor"} {
		for _, file := range cases.Files {
			if runtime == "native" && strings.HasPrefix(file.Name, "gvisor-") {
				continue
			}
			t.Run(runtime+"/"+file.Name, func(t *testing.T) {
				m := all.in(t)
				build := []string{"image", "build", dir, "--name", "app", "--file", dir + "/" + file.Name, "--runtime", runtime}
				if bytes.Contains(file.Data, []byte("token")) {
					build = append(build, "--use-secret", "token")
				}
				m.holdfast(build...)
				m.contains(m.holdfast(append(build, "--build-arg", "AGAIN=1")...), "CACHED")
				if bytes.Contains(file.Data, []byte("\nCMD")) {
					m.holdfast("run", "--image", "app", "--runtime", runtime)
				}
			})
		}
	}
}

func TestGVisorTmpIsPartOfTheRoot(t *testing.T) {
	suite.Mark(t, suite.Full)
	m := startMachines(t, 1)
	m.holdfast("workspace", "create", "w", "--image", "box:1", "--runtime", "gvisor")
	m.holdfast("workspace", "exec", "w", "--", "sh", "-ec", "touch /tmp/a /dev/shm/memory; ln /tmp/a /b; chown 114762 /b")
	m.holdfast("workspace", "fork", "w", "restored")
	m.contains(m.holdfast("workspace", "exec", "restored", "--", "sh", "-ec", "ls /dev/shm/memory; ln /tmp/a /c; stat -c %u /c"), "114762")
}
