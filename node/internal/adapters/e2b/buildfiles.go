package e2b

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/lazyregexp"
)

// The files that a build copies wait in a workspace of the caller's. So any server finds
// them, they count against the caller's quotas, and a deadline removes them.
const (
	uploadPath     = "/template-files"
	uploadLifetime = time.Hour // of an upload's URL
	// uploadsTTL is renewed with each URL and each build. After a build the files stay only
	// briefly, since their workspace counts against the namespace's limit.
	uploadsTTL         = queueTimeout + buildTimeout
	usedUploadsTTL     = 10 * time.Minute
	uploadsIdleTimeout = time.Minute
	uploadsMemoryBytes = 64 << 20
)

var filesHash = lazyregexp.New(`^[0-9a-f]{16,128}$`)

func (c *call) uploadsWorkspace(template string) string {
	return "build-files-" + digest(c.Caller.Principal + " " + template)[:20]
}

// uploadsSpec has the runtime of the template base, which the policy may require.
func (c *call) uploadsSpec(ctx context.Context) *client.TaskSpec {
	spec := &client.TaskSpec{Resources: client.Resources{MemoryBytes: uploadsMemoryBytes}}
	// A mere lookup would not notice that the image was deleted. The grants are not needed.
	base, _, err := c.Template(ctx, "base", func(req *client.WorkspaceRequest) error {
		req.Spec = &client.TaskSpec{Runtime: req.Spec.Runtime, Image: req.Spec.Image, ImageSecret: req.Spec.ImageSecret}
		return nil
	})
	if err == nil && base.Spec.Runtime == client.RuntimeGVisor { // a build need not use base, and no command runs here
		spec.Runtime = base.Spec.Runtime
		spec.Image = base.Spec.Image
		spec.ImageSecret = base.Spec.ImageSecret
	}
	return spec
}

// uploadLink says whether a step's files are there already, and where to put them.
func (c *call) uploadLink(ctx context.Context) (any, error) {
	hash, name := c.r.PathValue("hash"), c.uploadsWorkspace(c.r.PathValue("id"))
	if !filesHash.MatchString(hash) {
		return nil, refuse(http.StatusBadRequest, "the hash of the files must be hexadecimal")
	}
	options := client.WorkspaceOptions{TTL: new(client.Duration(uploadsTTL)), OnDeadline: "delete"}
	w, err := c.API.UpdateWorkspace(ctx, name, options)
	if client.IsNotFound(err) {
		w, err = c.API.CreateWorkspace(ctx, client.WorkspaceRequest{Name: name, Spec: c.uploadsSpec(ctx), IdleTimeout: client.Duration(uploadsIdleTimeout), WorkspaceOptions: options})
		if client.IsConflict(err) { // the SDKs ask for all steps at once
			w, err = c.API.Workspace(ctx, name)
		}
	}
	if err != nil {
		return nil, err
	}
	if w.Owner != c.Caller.Principal {
		return nil, refuse(http.StatusConflict, "workspace "+name+" is somebody else's: have it deleted, or choose another name for the template")
	}
	_, err = c.API.StatWorkspaceFile(ctx, name, hash)
	if err != nil && !client.IsNotFound(err) {
		return nil, err
	}
	present := err == nil
	token, err := c.sealFor(ctx, uploadPurpose, Credential{
		Token: c.Token, Namespace: c.Caller.Namespace, Sandbox: name, CreatedAt: w.CreatedAt.UnixNano(),
		Upload: hash, Expires: c.host.Now().Add(uploadLifetime).Unix(),
	})
	link := url.URL{Scheme: "https", Host: c.r.Host, Path: Prefix + uploadPath, RawQuery: url.Values{"token": {token}}.Encode()}
	return object{"present": present, "url": link.String()}, err
}

// keepUploads sets how long the files that the build copies stay, if it has any.
func (b *templateBuild) keepUploads(ctx context.Context, ttl time.Duration) {
	if !slices.ContainsFunc(b.Steps, func(s step) bool { return s.Type == "COPY" }) {
		return
	}
	name := b.uploadsWorkspace(b.names[0])
	if w, err := b.API.Workspace(ctx, name); err == nil && w.Owner == b.Caller.Principal {
		_, _ = b.API.UpdateWorkspace(ctx, name, client.WorkspaceOptions{TTL: new(client.Duration(ttl))}) // they have a deadline anyway
	}
}

func (b *templateBuild) releaseUploads(ctx context.Context) {
	if !b.builds.hasOthers(b.order) {
		b.keepUploads(ctx, usedUploadsTTL)
	}
}

func isUpload(r *http.Request) bool {
	return r.Method == http.MethodPut && r.URL.Path == Prefix+uploadPath
}

func (c *call) uploadFiles(ctx context.Context) (any, error) {
	if _, err := c.present(ctx); err != nil {
		return nil, err
	}
	_, err := c.write(ctx, "/work/"+c.Upload, c.r.Body)
	return nil, err
}

// uploaded returns the tar with a step's files.
func (c *call) uploaded(ctx context.Context, template, hash string) blob.Source {
	return func(w io.Writer) error {
		name := c.uploadsWorkspace(template)
		if found, err := c.API.Workspace(ctx, name); err != nil || found.Owner != c.Caller.Principal {
			return errors.New("the files were not uploaded, or have expired: build again")
		}
		f, err := c.API.ReadWorkspaceFile(ctx, name, hash)
		if err != nil {
			return fmt.Errorf("read the uploaded files: %w", err)
		}
		defer f.Close()
		buffered := bufio.NewReader(f)
		archive := io.Reader(buffered)
		if magic, _ := buffered.Peek(2); string(magic) == "\x1f\x8b" {
			if archive, err = gzip.NewReader(buffered); err != nil {
				return err
			}
		}
		_, err = io.Copy(w, archive)
		return err
	}
}
