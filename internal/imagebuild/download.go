package imagebuild

import (
	"cmp"
	"context"
	_ "crypto/sha512" // for checksums
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"

	"holdfast/client"
	"holdfast/internal/imagebuild/tree"
)

// Download is a file on one of the build's allowed hosts. A node fetches it through the
// workspace's proxy, and a temporary file holds it until Close.
type Download struct {
	url      *url.URL
	checksum digest.Digest
	file     *os.File
	content  *io.SectionReader // nil until it is complete
}

// NewDownload checks a URL, and a checksum such as sha256:HEX, which may be empty.
func (b *Builder) NewDownload(address, checksum string) (*Download, error) {
	u, err := url.Parse(address)
	if err != nil || u.Hostname() == "" {
		return nil, errors.New("the URL is not valid")
	}
	if !mayReach(b.spec.AllowHosts, u) {
		return nil, errors.New(strings.TrimSuffix(u.Host+" is not an allowed host: "+b.hostsAdvice, ": "))
	}
	d := &Download{url: u, checksum: digest.Digest(checksum)}
	if err := d.checksum.Validate(); checksum != "" && err != nil {
		return nil, fmt.Errorf("--checksum=%s: %w", checksum, err)
	}
	return d, nil
}

// mayReach lets a build fail before its first step. The proxy decides.
func mayReach(allowed []string, u *url.URL) bool {
	wantHost := strings.TrimSuffix(strings.ToLower(u.Hostname()), ".")
	wantPort := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	return slices.ContainsFunc(allowed, func(pattern string) bool {
		host, port, err := net.SplitHostPort(pattern)
		if err != nil {
			host = strings.Trim(pattern, "[]")
		}
		host = strings.TrimSuffix(strings.ToLower(host), ".")
		suffix, wildcard := strings.CutPrefix(host, "*")
		hasPort := port == wantPort || port == "" && (wantPort == "80" || wantPort == "443")
		return hasPort && (host == wantHost || wildcard && strings.HasSuffix(wantHost, suffix))
	})
}

// Files returns the download as a source for a step of b. Without a checksum, it is
// fetched even if the step turns out to be cached. The file gets the time of the download, not
// its Last-Modified.
func (d *Download) Files(b *Builder) Files {
	name := path.Base(d.url.Path)
	if name == "." || name == "/" {
		name = "__unnamed__" // as in BuildKit
	}
	files := Files{
		Prepare: func(ctx context.Context) error { return d.fetch(ctx, b) },
		Archive: func(w io.Writer) error { return File(name, 0o600, d.content).Archive(w) },
	}
	if d.checksum != "" {
		files.ID = hash(name, d.checksum)
	}
	return files
}

func (d *Download) fetch(ctx context.Context, b *Builder) error {
	if d.content != nil {
		return nil
	}
	d.Close()
	if err := b.resume(ctx); err != nil {
		return err
	}
	body, err := b.api.FetchThroughWorkspace(ctx, b.workspace.name, client.FetchRequest{URL: d.url.String()})
	if p, refused := errors.AsType[*client.Problem](err); refused {
		return fmt.Errorf("download from %s: %s", d.url.Host, b.explain(&client.ExecResult{Message: p.Detail}))
	} else if err != nil {
		return err
	}
	defer body.Close()
	if d.file, err = os.CreateTemp("", "holdfast-download-"); err != nil {
		return err
	}
	_ = os.Remove(d.file.Name()) // so that a kill leaves nothing; on Windows, Close removes it
	sum := cmp.Or(d.checksum, digest.FromString("")).Algorithm().Digester()
	size, err := io.Copy(io.MultiWriter(d.file, sum.Hash()), io.LimitReader(body, tree.MaxBytes+1))
	switch {
	case err != nil:
		return fmt.Errorf("download from %s: %w", d.url.Host, err)
	case size > tree.MaxBytes:
		return fmt.Errorf("the download is larger than %d GiB", tree.MaxBytes>>30)
	case d.checksum != "" && sum.Digest() != d.checksum:
		return fmt.Errorf("the download has the checksum %s, not %s", sum.Digest(), d.checksum)
	}
	d.content = io.NewSectionReader(d.file, 0, size)
	return nil
}

// Close removes the temporary file.
func (d *Download) Close() {
	if d.file != nil {
		d.file.Close()
		_ = os.Remove(d.file.Name()) // it is usually gone
	}
	d.file = nil
	d.content = nil
}
