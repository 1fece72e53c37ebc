package images

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"path"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/safetar"
	"holdfast/node/internal/storage/blobs"
)

// Changes are what a writable sandbox did to its image.
type Changes struct {
	Spec         *fsm.Spec
	Architecture string    // of the node that ran it, for an image that has several
	Archive      io.Reader // a tar with OCI whiteouts
	Prefix       string    // the directory of Archive that is the root, with a final slash
	KeepTmp      bool      // include the files in /tmp, which the save of some workspaces has

	Config *client.ImageConfig // if set, replaces the image's
	// LeaveOut, if set, is asked about each entry in turn. Its names lack Prefix.
	LeaveOut func(*tar.Header) bool
}

// Commit stores an image with one more layer, and returns the row to propose. The
// layers of a registry's image are copied, so that the result does not depend on it.
func (s *Service) Commit(ctx context.Context, principal, name string, c Changes) (none fsm.ImportedImage, err error) {
	namespace := fsm.NamespaceName(c.Spec.Shape.Namespace)
	a := &archive{ctx, blobs.Feature.Of(s.host), namespace, map[string]string{}}
	v, err := s.storeBase(a, principal, c)
	if err != nil {
		return none, err
	}
	if len(v.Layers) >= maxLayers {
		return none, invalid("the image already has %d layers, which is the most", maxLayers)
	}
	if c.Spec.User != "" {
		v.User = c.Spec.User
	}
	if c.Config != nil {
		if err := v.configure(*c.Config); err != nil {
			return none, err
		}
	}
	sum := sha256.New()
	top, err := a.put(func(w io.Writer) error {
		return c.copyTo(io.MultiWriter(w, sum), maxBytes(s.host.State))
	})
	if err != nil {
		return none, err
	}
	v.Layers = append(v.Layers, layer{Source: top, DiffID: fmt.Sprintf("sha256:%x", sum.Sum(nil))})
	b, err := a.bundle([]variant{v})
	return fsm.ImportedImage{
		Namespace: namespace, Name: name, Digest: "sha256:" + b.Digest, Blob: b.Digest, Size: b.Size, Architectures: []string{v.Architecture},
	}, err
}

// put stores a file and returns its name in the archive.
func (a *archive) put(write blob.Source) (string, error) {
	b, err := a.store.Put(a.ctx, a.namespace, write)
	a.files[b.Digest] = b.Digest
	return b.Digest, err
}

// storeBase makes each layer of the changed image a file of the archive.
func (s *Service) storeBase(a *archive, principal string, c Changes) (v variant, err error) {
	image := c.Spec.Image
	if image.Blob != "" {
		variants, err := s.readBundle(a.ctx, a.namespace, image.Blob)
		if err != nil {
			return v, err
		}
		bundle, err := a.store.Manifest(a.ctx, a.namespace, image.Blob)
		if err != nil {
			return v, err
		}
		v = variantFor(variants, c.Architecture)
		for i, l := range v.Layers {
			b, err := a.store.Compose(a.ctx, a.namespace, chunksOf(bundle.Parts[l.Chunks[0]:l.Chunks[1]]))
			if err != nil {
				return v, err
			}
			v.Layers[i].Source, a.files[b.Digest] = b.Digest, b.Digest
		}
		return v, nil
	}
	access, err := s.accessTo(a.namespace, image)
	if err != nil {
		return v, err
	}
	s.recordSecretUse(principal, a.namespace, image)
	defer s.downloads.trim(cacheBytes(s.host.State))
	err = s.withRegistry(a.ctx, a.namespace, image, access, func(r *registry) error {
		variants, err := describe(r, image.Digest, architectures)
		if err != nil {
			return err
		}
		v = variantFor(variants, c.Architecture)
		for i := 0; i < len(v.Layers) && err == nil; i++ {
			v.Layers[i].Source, err = a.put(func(w io.Writer) error {
				content, err := r.layer(v.Layers[i].Source, maxBytes(s.host.State), nil)
				if err != nil {
					return err
				}
				defer content.Close()
				_, err = io.Copy(w, content)
				return err
			})
		}
		return err
	})
	return v, err
}

// copyTo writes a tar of the entries below the prefix, without the prefix.
// It refuses what could not be unpacked, before it expands a sparse file.
func (c Changes) copyTo(to io.Writer, limit int64) error {
	r, w := tar.NewReader(c.Archive), tar.NewWriter(to)
	for {
		h, err := r.Next()
		if err == io.EOF {
			return w.Close()
		} else if err != nil {
			return fmt.Errorf("read the save: %w", err)
		}
		var inside bool
		h.Name, inside = strings.CutPrefix(h.Name, c.Prefix)
		if !inside || h.Name == "" || c.leavesOut(h.Name) {
			continue
		}
		if _, err := safetar.LayerName(h.Name); err != nil {
			return invalid("an image cannot hold %.100q: %v", "/"+h.Name, err)
		}
		if h.Typeflag == tar.TypeLink {
			h.Linkname = strings.TrimPrefix(h.Linkname, c.Prefix)
		}
		if c.LeaveOut != nil && c.LeaveOut(h) {
			continue
		}
		if limit -= h.Size; limit < 0 {
			return invalid("with %.100q, of %d MiB, the image is too large: delete files, or see the setting images.max_size", "/"+h.Name, h.Size>>20)
		}
		if h.Typeflag == tar.TypeLink && c.leavesOut(h.Linkname) {
			return invalid("an image cannot hold %.100q, a hard link to a file in /tmp: copy the file instead", "/"+h.Name)
		}
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(w, r); err != nil {
			return err
		}
	}
}

func (c Changes) leavesOut(name string) bool {
	return !c.KeepTmp && strings.HasPrefix(path.Clean(name), "tmp/")
}
