//go:build chaos

package e2e

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/chaos/cluster"
	"holdfast/client"
	"holdfast/client/blob"
)

const (
	socketHogs = 10

	makeHardLinks = `
		for (1 .. 15) { mkdir "d" x 250; chdir "d" x 250 or die $! }
		open F, ">0" or die $!;
		link 0, $_ or die $! for 1 .. 30000`
	// From the bottom up, since every access takes time in proportion to its depth.
	makeDeepTree = `
		mkdir "d";
		for (1 .. 220) {
			$path = "top";
			for (1 .. 100) { mkdir $path or die $!; $path .= "/d" }
			rename "d", $path and rename "top", "d" or die $!;
		}`
	fillSockets = `
		use Socket;
		while ($held < 180 << 20) {
			socketpair(my $from, my $to, AF_UNIX, SOCK_STREAM, 0) or last;
			push @kept, $from, $to;
			$held += $n while $n = send($from, "x" x 32768, MSG_DONTWAIT);
		}
		sleep 900`
	serveCookies = `
		use IO::Socket::INET;
		$s = IO::Socket::INET->new(LocalAddr => "127.0.0.1:3000", Listen => 16) or die;
		while ($c = $s->accept) { while (<$c>) { last if /^\r$/ } print $c "HTTP/1.1 200 OK\r\nSet-Cookie: a=", "x" x 17000, "\r\n\r\n"; close $c }`
)

// greedy is the tenant that takes what it can. Each flood returns an error if it did not
// reach the limit that it aims at, or if the limit did not hold.
type greedy struct {
	*tenant
	addr      string
	transport *http.Transport
	deepTar   client.Blob
}

func (g *greedy) floods() map[string]func() error {
	return map[string]func() error{
		"streams": g.openStreams, "bursts": g.burst, "inodes": g.unpackDeepPaths, "hard links": g.saveHardLinks, "PAX headers": g.uploadHeaders,
		"deep tree": g.saveDeepTree, "sockets": g.fillSockets, "disk": g.fillDisk, "cookies": g.setCookies,
	}
}

// prepare creates what the floods need, which would be refused once they have begun.
func (g *greedy) prepare(t *testing.T) {
	for _, name := range []string{"streams", "bursts", "headers"} {
		loginOK(t, g.create(name, 64<<20))
	}
	for i := range socketHogs {
		loginOK(t, g.create(fmt.Sprint("sockets-", i), 8<<20))
	}
	for _, name := range []string{"links", "deep", "disk"} {
		loginOK(t, g.create(name, 0)) // the default, which need not fit
	}
	blobs, err := g.Upload(g.ctx, nil, emptyFiles(50, func(i int) *tar.Header {
		return &tar.Header{Name: fmt.Sprint("work/", i, strings.Repeat("/d", 1990))}
	}))
	loginOK(t, err)
	g.deepTar = blobs[0]
	loginOK(t, g.run("links", "perl", "-e", makeHardLinks))
	loginOK(t, g.run("deep", "perl", "-e", makeDeepTree))
}

func emptyFiles(count int, header func(i int) *tar.Header) blob.Source {
	return func(w io.Writer) error {
		archive := tar.NewWriter(w)
		for i := range count {
			h := header(i)
			h.Mode = 0o644
			if err := archive.WriteHeader(h); err != nil {
				return err
			}
		}
		return archive.Close()
	}
}

// get leaves the body to its caller. It ends with the test, or if it takes longer than wait to begin.
func (g *greedy) get(host, path string, header http.Header, wait time.Duration) (*http.Response, error) {
	ctx, cancel := context.WithCancel(g.ctx)
	defer time.AfterFunc(wait, cancel).Stop()
	req, err := http.NewRequestWithContext(ctx, "GET", "https://"+g.addr+path, nil)
	if err != nil {
		return nil, err
	}
	req.Host = host
	req.Header = header
	return g.transport.RoundTrip(req)
}

// openStreams follows processes, some of them loud, and reads nothing.
func (g *greedy) openStreams() error {
	var processes []*client.Process
	for i := range 64 {
		command := []string{"sleep", "900"}
		if i%8 == 0 {
			command = []string{"yes"}
		}
		p, err := g.detach("streams", command...)
		if err != nil {
			return err
		}
		processes = append(processes, p)
	}
	header := http.Header{"Authorization": {"Bearer " + g.token}}
	for i := range 1000 {
		path := "/v1/workspaces/streams/processes/" + processes[i%len(processes)].ID + "/output"
		resp, err := g.get(g.addr, path, header, 5*time.Second)
		if err != nil && i >= 150 { // it waits for a turn, beside the other floods' sessions
			return g.run("streams", "true")
		}
		if err == nil && resp.StatusCode != http.StatusOK {
			return fmt.Errorf("stream %d: %s", i, resp.Status)
		}
	}
	return errors.New("1,000 streams were accepted")
}

func (g *greedy) burst() error {
	var burst errgroup.Group
	for i := range 200 {
		burst.Go(func() error { return g.WriteWorkspaceFile(g.ctx, "bursts", fmt.Sprint(i), 0, blob.Bytes(nil)) })
	}
	for range 40 {
		burst.Go(func() error { return g.run("bursts", "sh", "-c", "yes | head -c 3000000") })
	}
	return burst.Wait()
}

func (g *greedy) unpackDeepPaths() error {
	_, err := g.CreateWorkspace(g.ctx, client.WorkspaceRequest{Name: "inodes", From: g.deepTar.Digest, Spec: &client.TaskSpec{DiskBytes: 8 << 20}})
	if err == nil && g.run("inodes", "true") == nil {
		return errors.New("100,000 directories were unpacked for a workspace of 8 MiB")
	}
	return nil
}

// These three may be refused, but must come to an end.

func (g *greedy) saveHardLinks() error {
	_, _ = g.SaveWorkspace(g.ctx, "links")
	return g.ctx.Err()
}

func (g *greedy) uploadHeaders() error {
	comment := map[string]string{"comment": strings.Repeat("x", 1_000_000)}
	_ = g.WriteWorkspaceArchive(g.ctx, "headers", ".", emptyFiles(300, func(i int) *tar.Header {
		return &tar.Header{Name: fmt.Sprint(i), PAXRecords: comment}
	}))
	return g.ctx.Err()
}

func (g *greedy) saveDeepTree() error {
	_, _ = g.SaveWorkspace(g.ctx, "deep")
	if _, err := g.StopWorkspace(g.ctx, "deep"); err != nil {
		return err
	}
	return g.run("deep", "test", "-d", "d")
}

// fillSockets asks for three times the node's memory.
func (g *greedy) fillSockets() error {
	for i := range socketHogs {
		_, _ = g.detach(fmt.Sprint("sockets-", i), "perl", "-e", fillSockets) // it may be stopped at once
	}
	return cluster.Until(g.ctx, "workspaces to be stopped for memory", func(ctx context.Context) error {
		stopped := 0
		for i := range socketHogs {
			if w, err := g.Workspace(ctx, fmt.Sprint("sockets-", i)); err == nil && w.State == "stopped" && strings.Contains(w.Notice, "memory") {
				stopped++
			}
		}
		if stopped < socketHogs/2 {
			return fmt.Errorf("%d are", stopped)
		}
		return nil
	})
}

// fillDisk writes twice the node's disk, which no save can hold, and tries again when it is stopped.
func (g *greedy) fillDisk() error {
	for i := range 4 {
		if g.run("disk", "sh", "-c", fmt.Sprintf("head -c 1900M /dev/urandom >file-%d", i)) == nil {
			return errors.New("more was written than the node's disk holds")
		}
		if i > 0 {
			continue
		}
		err := cluster.Until(g.ctx, "a stop for disk space", func(ctx context.Context) error {
			w, err := g.Workspace(ctx, "disk")
			if err == nil && !strings.Contains(w.Notice, "share of its node's disk") {
				err = fmt.Errorf("it is %s: %s", w.State, w.Notice)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return g.run("disk", "sh", "-c", "test -s file-0 && rm file-1")
}

func (g *greedy) setCookies() error {
	if _, err := g.detach("bursts", "perl", "-e", serveCookies); err != nil {
		return err
	}
	preview, err := g.PreviewWorkspace(g.ctx, "bursts", 3000, client.PreviewRequest{})
	if err != nil {
		return err
	}
	address, err := url.Parse(preview.URL)
	if err != nil {
		return err
	}
	return cluster.Until(g.ctx, "the cookies to be refused", func(context.Context) error {
		resp, err := g.get(address.Host, "/", http.Header{client.PreviewTokenHeader: {preview.Token}}, time.Minute)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if text, _ := io.ReadAll(resp.Body); !strings.Contains(string(text), "smaller cookies") {
			return fmt.Errorf("%s: %.200s", resp.Status, text)
		}
		return nil
	})
}
