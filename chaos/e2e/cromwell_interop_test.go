//go:build interop

//interop:conda cromwell=89

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// moreCalls has an image, a file that passes between calls, a link to an input from a URL, and a call to abort.
const moreCalls = `version 1.0
import "words.wdl" as example

workflow more {
  input { Array[File] texts  File remote }
  call example.words { input: texts = texts }
  call produce { input: counts = write_lines(words.counts) }
  call consume { input: parts = produce.parts }
  call link { input: file = remote }
  call endless { input: after = consume.text + read_string(link.same) }
}

task produce {
  input { File counts }
  command <<< cat /marker > "a b.part"; cat '~{counts}' > c.part; exit 3 >>>
  runtime { docker: "tools:1"  cpu: 1  memory: "96 MiB"  disks: "local-disk 48 MiB, /data 16 MiB"  continueOnReturnCode: 3  maxRetries: 2 }
  output { Array[File] parts = glob("*.part") }
}

task consume {
  input { Array[File] parts }
  command <<< cat '~{sep="' '" parts}' >>>
  runtime { memory: "64 MiB"  disks: "16 MiB" }
  output { String text = read_string(stdout()) }
}

task link {
  input { File file }
  command <<< ln -s '~{file}' same; touch "$TMPDIR/scratch" >>>
  runtime { memory: "64 MiB"  disks: "16 MiB" }
  output { File same = "same" }
}

task endless {
  input { String after }
  command <<< cp '~{write_lines([after])}' seen; sleep 600 >>>
  runtime { memory: "64 MiB"  disks: "16 MiB" }
}
`

// toolsImage has the programs that Cromwell's own script calls.
const toolsImage = `cd "$0"; echo image >marker
programs=$(for p in bash sh cat mv rm ln ls mkdir mktemp mkfifo chmod tee touch find xargs grep sed sync sort echo; do which $p; done)
tar -chf tools.tar marker /bin/bash /bin/sh $programs $(ldd $programs | grep -o '[[:space:]]/[^ ]*' | sort -u) --hard-dereference 2>/dev/null`

// newCromwellUser has the manual's example and configuration. It also returns Cromwell's path.
func newCromwellUser(t *testing.T, nodes int) (*researcher, *cluster.Cluster, string) {
	cromwell, err := exec.LookPath("cromwell")
	if err != nil {
		t.Fatal("Cromwell is missing: run make interop")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Minute)
	t.Cleanup(cancel)
	c := start(t, ctx, cluster.Options{Nodes: nodes, Env: []string{calm}})
	r := newResearcher(t, ctx, c)
	r.dir = filepath.Join(filepath.Dir(r.dir), "work") // Cromwell's own scripts do not quote every path
	r.env[1] += ":" + filepath.Dir(cromwell)           // for its Python

	page, pageErr := os.ReadFile("../../docs/run/cromwell.md")
	config, configErr := os.ReadFile("../../docs/deploy/cromwell.conf")
	if err := errors.Join(pageErr, configErr); err != nil {
		t.Fatal(err)
	}
	r.write("words.wdl", string(regexp.MustCompile("(?s)file=words.wdl\n(.*?)```").FindSubmatch(page)[1]))
	r.write("cromwell.conf", string(config))
	return r, c, cromwell
}

// A copy of the configuration of 0.9.0 runs more calls in a minute than the limit of file operations.
func TestInteropCromwellReleasedConfiguration(t *testing.T) {
	r, _, cromwell := newCromwellUser(t, 1)
	config, err := exec.Command("git", "show", "63689890:docs/deploy/cromwell.conf").Output()
	if err != nil {
		t.Fatal(err)
	}
	r.write("cromwell.conf", string(config))
	r.write("a.txt", "oak elm\n")
	r.write("inputs.json", `{"words.texts": [`+strings.Repeat(`"a.txt", `, 29)+`"a.txt"]}`)
	r.env = append(r.env, "HOLDFAST_ATTEMPTS=1")
	log, err := r.command(cromwell, "-Dconfig.file=cromwell.conf", "run", "words.wdl", "--inputs", "inputs.json").CombinedOutput()
	if err != nil || !strings.Contains(string(log), strings.Repeat("2, ", 29)+"2]") {
		t.Errorf("%v\n%s", err, log)
	}
}

func TestInteropCromwell(t *testing.T) {
	r, c, cromwell := newCromwellUser(t, 1)
	ctx, admin := r.ctx, dial(t, c)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "from afar") }))
	defer web.Close()
	r.write("more.wdl", moreCalls)
	r.write("fruit.txt", "fig pear plum\n")
	r.write("trees.txt", "oak elm\n")
	r.write("inputs.json", `{"more.texts": ["fruit.txt", "trees.txt"], "more.remote": "`+web.URL+`/a.txt"}`)
	r.run("sh", "-ec", toolsImage, r.dir)
	r.run(program, "image", "import", "tools.tar", "--name", "tools:1")

	process, wait := r.background(cromwell, "-Dconfig.file=cromwell.conf", "run", "more.wdl", "--inputs", "inputs.json")
	defer func() { // killing conda's wrapper would leave Java running
		_ = process.Signal(os.Interrupt)
		_, _ = wait()
	}()
	running, ended := context.WithCancel(ctx)
	go func() {
		_, _ = wait() // the test's cleanup shows its log
		ended()
	}()
	taskOf := func(ctx context.Context, call string) (*client.Task, error) {
		for task, err := range admin.List(ctx, client.ListFilter{}) {
			if err != nil {
				return nil, err
			}
			if strings.HasSuffix(task.Name, call) && task.State != "queued" {
				return admin.Get(ctx, task.ID)
			}
		}
		return nil, errors.New("it has no task yet")
	}
	var endless *client.Task
	until(t, running, "the last call to start", func(ctx context.Context) (err error) {
		endless, err = taskOf(ctx, "endless")
		return err
	})

	produce, err := taskOf(ctx, "produce")
	if err != nil {
		t.Fatal(err)
	}
	if s := produce.Spec; !strings.Contains(s.Image, "tools:1") || s.Resources.CPUMillis != 1000 || s.Resources.MemoryBytes != 96<<20 || s.DiskBytes != 64<<20 || s.Retry.Limit != 2 {
		t.Errorf("the runtime attributes became %+v", s)
	}
	written, _ := filepath.Glob(filepath.Join(r.dir, "cromwell-executions/more/*/call-endless/execution/write_lines*"))
	if len(written) != 1 {
		t.Fatalf("the last call has the files %v", written)
	}
	if got, _ := os.ReadFile(written[0]); !strings.HasPrefix(string(got), "image\n3\n2") || !strings.Contains(string(got), "from afar") {
		t.Errorf("the earlier calls gave %q", got)
	}

	r.run("sh", "-exc", `cd cromwell-executions/more/*/call-link; test execution/same -ef inputs/*/*; test -z "$(find . -name scratch)"`)

	if err := process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if task, err := admin.Wait(ctx, endless.ID); err != nil || task.State != "cancelled" {
		t.Errorf("after an abort: %+v, %v", task, err)
	}
	if log, _ := wait(); !strings.Contains(log, "Aborted") {
		t.Error("Cromwell has not seen the call end")
	}
}
