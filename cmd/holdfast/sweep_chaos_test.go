//go:build linux && chaos

package main

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"holdfast/client"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// cable forwards TCP connections, unless it is cut.
type cable struct {
	net.Listener
	mu    sync.Mutex
	isCut bool
	conns []net.Conn
}

func (c *cable) serve(target string) {
	for {
		in, err := c.Accept()
		if err != nil {
			return
		}
		c.mu.Lock()
		if c.isCut {
			in.Close()
		} else if out, err := net.Dial("tcp", target); err != nil {
			in.Close()
		} else {
			c.conns = append(c.conns, in, out)
			go func() { _, _ = io.Copy(in, out); in.Close() }()
			go func() { _, _ = io.Copy(out, in); out.Close() }()
		}
		c.mu.Unlock()
	}
}

func (c *cable) cut(isCut bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		conn.Close()
	}
	c.isCut, c.conns = isCut, nil
}

// pushShell stores an image with the host's shell and dd.
func pushShell(reference string) error {
	files := map[string][]byte{}
	for _, program := range []string{"/bin/sh", "/bin/dd"} {
		libraries, _ := exec.Command("ldd", program).Output() // fails for a static program
		for _, name := range append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), program) {
			data, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			files[name[1:]] = data
		}
	}
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	for name, data := range files {
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(data))}); err != nil {
			return err
		}
		if _, err := w.Write(data); err != nil {
			return err
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH})
	if err == nil {
		image, err = mutate.AppendLayers(image, static.NewLayer(layer.Bytes(), types.OCIUncompressedLayer))
	}
	if err != nil {
		return err
	}
	tag, err := name.NewTag(reference)
	if err != nil {
		return err
	}
	return remote.Write(tag, image)
}

// TestSweepIsCompletedFromItsHints is a submitter with default settings who, after the
// first command, types only what the CLI prints. The registry is down throughout, and
// the connection breaks once.
func TestSweepIsCompletedFromItsHints(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("running tasks needs root")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer l.Close()
	// Clients learn the advertised address, so that must lead through the cable too.
	link := &cable{Listener: l}
	n := nodetest.Start(t, 1, func(c *node.Config) {
		free, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		check(free.Close())
		c.Listen, c.Advertise = free.Addr().String(), l.Addr().String()
		go link.serve(c.Listen)
	})[0]
	hub := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer hub.Close()
	check(pushShell(hub.Listener.Addr().String() + "/library/tools:1"))
	_, err = n.Admin.SetSetting(ctx, "images.mirrors", map[string]string{"docker.io": hub.URL})
	check(err)
	const password = "correct horse battery zebra"
	dir := t.TempDir()
	command := func(line string) *exec.Cmd {
		t.Log("$", line)
		c := exec.CommandContext(ctx, "sh", "-c", line)
		c.Dir, c.Env = dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "HOLDFAST_ADDR=" + l.Addr().String(), "HOLDFAST_CA_PIN=" + n.CAPin}
		return c
	}
	run := func(line string, code int) (stdout, stderr string) {
		t.Helper()
		var out, errs strings.Builder
		c := command(line)
		c.Stdout, c.Stderr = &out, &errs
		err := c.Run()
		if t.Log(errs.String()); c.ProcessState.ExitCode() != code {
			t.Fatalf("got %v, want exit code %d", err, code)
		}
		return out.String(), errs.String()
	}
	hint := func(text, pattern string) string {
		t.Helper()
		m := regexp.MustCompile(pattern).FindStringSubmatch(text)
		if m == nil {
			t.Fatalf("no hint matches %s", pattern)
		}
		return m[1]
	}
	run(fmt.Sprintf("echo %s | HOLDFAST_TOKEN=%s holdfast user create alice --role submitter --password-stdin", password, n.AdminToken), 0)
	run("echo "+password+" | holdfast login alice --password-stdin", 0)
	run("holdfast run --image tools:1 -- /bin/sh -c :", 0)
	hub.Close()

	// A line starts with the MiB that it needs. Some fit after one retry, and one after two.
	var lines []string
	var large string
	for i := 1; i <= 2000; i++ {
		mib := map[int]int{7: 40, 900: 40, 1500: 90, 2000: 40}[i]
		if lines = append(lines, fmt.Sprintf("%d sample $(%d) 'é", max(mib, 1), i)); mib > 0 {
			large += lines[i-1] + "\n"
		}
	}
	check(os.WriteFile(filepath.Join(dir, "items"), []byte("\ufeff"+strings.Join(lines, "\r\n")), 0o600))
	sweep := command(`exec holdfast run --image tools:1 --each-line items --memory 32MiB --output result -- /bin/sh -c '
		/bin/dd if=/dev/zero of=/dev/null bs=${HOLDFAST_ARRAY_LINE%% *}M count=1 status=none || exit
		echo "$HOLDFAST_ARRAY_LINE" >result; echo "$HOLDFAST_ARRAY_LINE"'`)
	messages, err := sweep.StderrPipe()
	check(err)
	check(sweep.Start())
	nodetest.Eventually(t, func() error {
		list, err := n.Admin.Jobs(ctx, client.JobFilter{})
		if err == nil && (len(list.Jobs) == 0 || list.Jobs[0].Tasks.Succeeded < 50) {
			err = errors.New("the sweep is not under way")
		}
		return err
	})
	link.cut(true)
	said := ""
	for s := bufio.NewScanner(messages); !strings.Contains(said, "still trying") && s.Scan(); {
		said = s.Text()
	}
	_ = sweep.Process.Kill() // as when a laptop is shut down
	_ = sweep.Wait()
	link.cut(false)

	_, said = run(hint(said, `later: (holdfast attach j\d+)`), 1)
	hint(said, `Failures: (4 with out_of_memory)\n`)
	listing := hint(said, `See (holdfast .*) and `)
	if table, _ := run(listing, 0); strings.Count(table, "out_of_memory") != 4 || !strings.Contains(table, lines[899]) {
		t.Errorf("the failed tasks are:\n%s", table)
	}
	if got, _ := run(listing+" --lines", 0); got != large {
		t.Errorf("the failed lines are %q, want %q", got, large)
	}
	if logs, _ := run(hint(said, ` and (holdfast job logs .*)`), 0); !strings.Contains(logs, "main[1500]") {
		t.Errorf("the logs are:\n%s", logs)
	}
	_, said = run(hint(said, `Then: (.*)`), 1)
	hint(said, `Failures: (1 with out_of_memory)\n`)
	output, said := run(hint(said, `Then: (.*)`), 0)

	job := hint(said, `the outputs are in (j\d+)/INDEX`)
	if output != job+"\n"+strings.Join(lines, "\n")+"\n" {
		t.Errorf("the output is not each line once, in order: %.300q", output)
	}
	for i, line := range lines {
		if got, err := os.ReadFile(filepath.Join(dir, job, strconv.Itoa(i+1), "result")); string(got) != line+"\n" {
			t.Fatalf("the result of line %d is %q: %v", i+1, got, err)
		}
	}
}
