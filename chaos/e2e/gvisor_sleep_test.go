//go:build gvisor

package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
	"holdfast/client"
)

// countingServer keeps $0 MiB that do not compress and a counter in a tmpfs, which no save of files
// has. Each request to /cgi-bin/count on port 8000 increments that.
const countingServer = `mkdir -p /m; mount -t tmpfs -o size=1g m /m; cd /m; mkdir cgi-bin; echo 0 >n; echo up >index.html
printf '%s\n' '#!/bin/sh' 'read n </m/n; n=$((n + 1)); echo $n >/m/n; printf "Content-Type: text/plain\r\n\r\n$n"' >cgi-bin/count
chmod +x cgi-bin/count; dd if=/dev/urandom of=ballast bs=1M count=$0 2>/dev/null; httpd -p 8000`

// sleepers is machines whose nodes offer little memory, and serve previews.
type sleepers struct {
	*machines
	transport *http.Transport
}

func startSleepers(t *testing.T, nodes, offerMiB int) *sleepers {
	return sleepersOf(startMachines(t, nodes, fmt.Sprint("HOLDFAST_MEMORY_BYTES=", offerMiB<<20)))
}

func sleepersOf(m *machines) *sleepers {
	m.holdfast("settings", "set", "previews.domain", "preview.test")
	ca, err := os.ReadFile(filepath.Join(m.cluster.Nodes[0].Dir, "ca.crt"))
	m.ok(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "node.holdfast.internal"}, ForceAttemptHTTP2: true}
	m.Cleanup(transport.CloseIdleConnections)
	return &sleepers{m, transport}
}

// site is a workspace that runs countingServer.
type site struct {
	name    string
	preview *client.Preview
	count   int
}

func (s *sleepers) createSite(name string, limitMiB, ballastMiB int) (*site, error) {
	spec := &client.TaskSpec{Runtime: "gvisor", Image: "box:1", Writable: true, Resources: client.Resources{MemoryBytes: int64(limitMiB) << 20}}
	if _, err := s.cl.CreateWorkspace(s.ctx, client.WorkspaceRequest{Name: name, Spec: spec}); err != nil {
		return nil, err
	}
	r, err := s.cl.ExecWorkspace(s.ctx, name, client.ExecRequest{Command: []string{"sh", "-ec", countingServer, fmt.Sprint(ballastMiB)}}, nil)
	if err != nil || r.ExitCode != 0 {
		return nil, fmt.Errorf("%s: %+v, %v", name, r, err)
	}
	preview, err := s.cl.PreviewWorkspace(s.ctx, name, 8000, client.PreviewRequest{})
	return &site{name: name, preview: preview}, err
}

// createSites makes some at a time.
func (s *sleepers) createSites(n, atOnce, limitMiB, ballastMiB int) []*site {
	s.Helper()
	sites := make([]*site, n)
	var creating errgroup.Group
	creating.SetLimit(atOnce)
	for i := range sites {
		creating.Go(func() (err error) {
			sites[i], err = s.createSite(fmt.Sprint("site", i), limitMiB, ballastMiB)
			return err
		})
	}
	s.ok(creating.Wait())
	return sites
}

// get returns a preview's status and body, as in "200 up".
func (s *sleepers) get(ctx context.Context, via *cluster.Node, p *client.Preview, path string) (string, error) {
	address, err := url.Parse(p.URL)
	if err != nil {
		return "", err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+via.Addr+path, nil)
	if err != nil {
		return "", err
	}
	req.Host = address.Host
	req.Header.Set(client.PreviewTokenHeader, p.Token)
	resp, err := s.transport.RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(body))), err
}

// visit requires a site's next number.
func (s *sleepers) visit(via *cluster.Node, site *site) error {
	site.count++
	got, err := s.get(s.ctx, via, site.preview, "/cgi-bin/count")
	if want := fmt.Sprint("200 ", site.count); got != want {
		return fmt.Errorf("%s responded %q (%v), want %q", site.name, got, err, want)
	}
	return nil
}

func (s *sleepers) workspace(name string) *client.Workspace {
	s.Helper()
	w, err := s.cl.Workspace(s.ctx, name)
	s.ok(err)
	return w
}

func TestGVisorSleepsAndWakes(t *testing.T) {
	t.Parallel()
	s := startSleepers(t, 1, 160) // for one of them
	node := s.cluster.Nodes[0]
	sites := s.createSites(2, 1, 128, 60)
	a, b := sites[0], sites[1]
	// A node looks once a second, so of two that were used within that time, either may sleep.
	awaitSleep := func(idle, used *site) {
		until(t, s.ctx, "its sleep", func(context.Context) error {
			s.ok(s.visit(node, used))
			if w := s.workspace(idle.name); !w.Asleep {
				return fmt.Errorf("%s is %s: %s", w.Name, w.State, w.Notice)
			}
			return nil
		})
	}
	awaitSleep(a, b)
	var visitors errgroup.Group
	for range 8 {
		visitors.Go(func() error {
			if got, err := s.get(s.ctx, node, a.preview, "/"); got != "200 up" {
				return fmt.Errorf("one of many got %q, %v", got, err)
			}
			return nil
		})
	}
	s.ok(visitors.Wait())
	s.ok(s.visit(node, a))

	t.Log("its user's stop holds, unless it asks to resume")
	awaitSleep(b, a)
	s.holdfast("workspace", "stop", b.name)
	got, _ := s.get(s.ctx, node, b.preview, "/")
	s.contains(got, "502", "not running")
	s.holdfast("workspace", "update", b.name, "--auto-resume")

	// Only now does it stay asleep. The leader resumes one that its node has interrupted at work.
	t.Log("only an admitted request wakes it")
	s.contains(s.holdfast("workspace", "list", "--state", "asleep"), b.name, "asleep")
	got, _ = s.get(s.ctx, node, &client.Preview{URL: b.preview.URL, Token: a.preview.Token}, "/")
	if !strings.HasPrefix(got, "401") || !s.workspace(b.name).Asleep {
		t.Errorf("another's token got %q, or woke it", got)
	}
	s.ok(s.visit(node, b))
}

func TestGVisorLeavesStoppedJobsStopped(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startMachines(t, 1)
	m.createMachine("dev", "--tolerate-limits")
	// With this many processes, the guard stops them all while it kills the largest.
	const script = `for i in 1 2 3 4 5; do sleep 600 >/dev/null 2>&1 & done; job=$!; kill -STOP $job; sleep 2
dd if=/dev/zero of=/dev/null bs=160M count=9; sleep 0.2; cut -d ' ' -f 3 /proc/$job/stat`
	m.contains(m.holdfast("workspace", "exec", "dev", "--", "sh", "-c", script), "Killed", "T\n")
}
