package interpreter

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// startKernel returns the input and the output of a plain kernel, and its process ID.
func startKernel(t *testing.T) (io.Writer, io.Reader, int) {
	if _, err := exec.LookPath("python3"); err != nil && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	python := exec.CommandContext(t.Context(), "python3", "-c", kernel, DefaultLanguage)
	python.Env = append(os.Environ(), "HOLDFAST_KERNEL_RESULTS="+results, "HOLDFAST_PLAIN_PYTHON=1", "HOME="+t.TempDir(), "ID=old", "KEPT=same")
	stdin, _ := python.StdinPipe()
	stdout, _ := python.StdoutPipe()
	if err := python.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = python.Wait() })
	return stdin, stdout, python.Process.Pid
}

// startPlainPython returns a function that requires the output of some code.
func startPlainPython(t *testing.T) func(r request, code, want string) {
	stdin, stdout, _ := startKernel(t)
	return func(r request, code, want string) {
		t.Helper()
		var got string
		events := newEventReader(t.Context(), func(e Event) error {
			got += e.Text + e.Traceback
			return nil
		})
		r.ID = events.id
		r.Code = &code
		_ = json.NewEncoder(stdin).Encode(r)
		if _, err := io.Copy(events, stdout); err != errDone || got != want {
			t.Errorf("%s: got %q, %v; want %q", code, got, err, want)
		}
	}
}

func TestPlainPythonTakesTopLevelAwait(t *testing.T) {
	expect := startPlainPython(t)
	expect(request{}, "import asyncio\nlater = asyncio.create_task(asyncio.sleep(0.01, 7))\nawait asyncio.sleep(0, 6)", "6")
	expect(request{}, "asyncio.run(asyncio.sleep(0, 1))", "1")
	expect(request{}, "n = await later\nn * 6", "42")
}

func TestCopiedContextAdoptsTheNewVariables(t *testing.T) {
	expect := startPlainPython(t)
	const show = `print(*map(os.getenv, ["ID", "KEPT", "ADDED"]), end="")`
	base := map[string]string{"ID": "new", "KEPT": "same", "ADDED": "added"}
	expect(request{}, `import os; os.environ["KEPT"] = "changed"; `+show, "old changed None")
	expect(request{Base: base, Env: map[string]string{"ID": "once"}}, show, "once changed added")
	expect(request{Base: base}, show+`; os.environ["ADDED"] = "own"`, "new changed added")
	expect(request{Base: base}, show, "new changed own")
}

func TestPlainPythonTakesCommonMagics(t *testing.T) {
	expect := startPlainPython(t)
	expect(request{}, "import os\n%matplotlib inline\n6 * 7", "42")
	expect(request{}, "%matplotlib inline\nn = 4\ns = \"\"\"\n%d\n!x\"\"\"\nprint(s, (7\n%n))\nif s:\n  !echo \"it's\" \\(", "\n%d\n!x 3\nit's (\n")
	expect(request{}, "%cd\n%env A=b\nos.getcwd() == os.getenv('HOME')", "True")
	expect(request{}, "%%writefile f\n%kept\n", "")
	expect(request{}, "%%sh\ncat f\necho $A", "%kept\nb\n")
	expect(request{}, "%load_ext autoreload", "%load_ext has no effect without ipykernel\n")
	expect(request{}, "try:\n  %timeit 1\nexcept NotImplementedError as e:\n  print(str(e)[:21])", "%timeit needs IPython\n")
}

func TestPlainPythonHasDisplay(t *testing.T) {
	expect := startPlainPython(t)
	expect(request{}, "print('a', end='')\ndisplay([1], 'b')\ndisplay({'text/plain': 'c'}, raw=True, display_id=True)\n4", "a[1]'b'c4")
	expect(request{}, "display = 5\ndel display\nexec('display(6)', {})", "6")
}

func TestPlainPythonTakesIndentedCode(t *testing.T) {
	expect := startPlainPython(t)
	expect(request{}, "\n    x = 6\n    if x:\n        x *= 7\n    x\n    ", "42")
	expect(request{}, "# a comment\n\t%pwd\n\t!echo \"it's\"\n\t1", "it's\n1")
	expect(request{}, "  s = '''a\nb\n   c'''\n  s", `'a\nb\n c'`)
	expect(request{}, "  # it parses, so the string stays\n'''a\n  b'''", `'a\n  b'`)
	expect(request{}, "  1\n   2", "  File \"<cell 5>\", line 2\n    2\nIndentationError: unexpected indent\n")
}

func TestCodeBehindAnIgnoredInterruptIsToldAndStillRuns(t *testing.T) {
	stdin, stdout, pid := startKernel(t)
	requests, lines := json.NewEncoder(stdin), bufio.NewScanner(stdout)
	await := func(id, text string) {
		t.Helper()
		for lines.Scan() {
			if strings.HasPrefix(lines.Text(), id+" ") && strings.Contains(lines.Text(), text) {
				return
			}
		}
		t.Fatalf("%s got no %q", id, text)
	}
	const stubborn = "import signal\nsignal.signal(signal.SIGINT, signal.SIG_IGN)\nprint('deaf')\nopen(%q).read()"
	release := t.TempDir() + "/fifo"
	if err := exec.CommandContext(t.Context(), "mkfifo", release).Run(); err != nil {
		t.Fatal(err)
	}
	_ = requests.Encode(request{ID: "first", Code: new(fmt.Sprintf(stubborn, release))})
	await("first", "deaf")
	warning := fmt.Sprintf("interrupted but still runs. The command `kill -9 %d`", pid)
	_ = requests.Encode(request{ID: "queued", Code: new("1")})
	_ = requests.Encode(request{ID: "first"})
	await("queued", warning)
	_ = requests.Encode(request{ID: "second", Code: new("6 * 7")})
	await("second", warning)
	if err := os.WriteFile(release, nil, 0); err != nil {
		t.Fatal(err)
	}
	await("second", `"text": "42"`)
}
