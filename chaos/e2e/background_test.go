//go:build gvisor

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"holdfast/chaos/suite"
)

func hasLines(file string, lines int) string {
	return fmt.Sprintf(`gzip -dcf %s >plain && test "$(wc -l <plain)" = %d`, file, lines)
}

func holdsLine(line string) string { return `test "$(cat o/r)" = ` + line }

const fewTicksFollow = `grep result stdout && test "$(sed -n '/result/,$p' stdout | grep -c tick)" -lt 4`

// hostToolsImage has the host's programs that backgroundPrograms call, with their libraries.
const hostToolsImage = `mkdir -m 755 tools; PATH=/usr/bin:/bin:$PATH
programs=$(which bash cat cp date gzip md5sum mkdir mkfifo node python3 rm seq sh sleep sort tail tee timeout touch)
python=$(python3 -c 'import os; print(os.path.dirname(os.__file__))')
install -D -t tools/usr/bin $programs; ln -s usr/bin tools/bin
ldd $programs "$python"/lib-dynload/*.so | sed -n 's|^[^/]*\(/[^ ]*\) (.*|\1|p' | sort -u | xargs cp -L --parents -t tools
tar -c --ignore-failed-read --exclude 'config-*' --exclude test "$python" /usr/share/nodejs/acorn* /usr/share/nodejs/cjs-module-lexer /usr/share/nodejs/undici | tar -xC tools
tar -C tools -cf tools.tar .`

var cliMessage = regexp.MustCompile(`(?m)^holdfast: .*\n`)

// It is not parallel, because the outcomes depend on what the processes can do in a few seconds.
func TestBackgroundPrograms(t *testing.T) {
	suite.Mark(t, suite.Full)
	all := startMachines(t, 1)
	all.ctx = t.Context()
	build := exec.CommandContext(t.Context(), "sh", "-ec", hostToolsImage)
	build.Dir = all.dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	all.holdfast("image", "import", "tools.tar", "--name", "tools:1")
	for _, p := range backgroundPrograms {
		for runtime, marks := range map[string]string{"native": p.native, "gvisor": p.gvisor} {
			for i, mode := range []string{"default", "awaited"} {
				t.Run(runtime+"/"+mode+"/"+p.name, func(t *testing.T) {
					right := givesWantedResult(all.in(t), runtime, mode == "awaited", p.script, p.check)
					if marks[i] != '~' && right != (marks[i] == '+') {
						t.Errorf("it is marked %c", marks[i])
					}
				})
			}
		}
	}
}

func givesWantedResult(m *machines, runtime string, await bool, script, check string) bool {
	m.dir = m.TempDir()
	out, err := m.try("", "run", "--runtime", runtime, "--image", "tools:1", "--memory", "512MiB", fmt.Sprint("--await-background=", await),
		fmt.Sprint("--kill-background=", !await), "--output", "o/", "--", "bash", "-c", "mkdir -p o; : >o/x; "+script)
	if err != nil {
		m.contains(out, "was killed after the command exited")
		return false
	}
	m.ok(os.WriteFile(filepath.Join(m.dir, "stdout"), []byte(cliMessage.ReplaceAllString(out, "")), 0o600))
	cmd := exec.CommandContext(m.ctx, "sh", "-c", check)
	cmd.Dir = m.dir
	err = cmd.Run()
	m.Logf("right: %v, %q", err == nil, cliMessage.FindAllString(out, -1))
	return err == nil
}
