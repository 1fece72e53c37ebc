package bucketoutput

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/policy"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/urlinput"
)

// This file finds the objects of a finished task, and tells whether they are still its own.

// maxListedObjects bounds what a Verifier lists of one prefix. It looks the others up one by one.
const maxListedObjects = 100_000

// Result is the outputs of a task that are in a bucket.
type Result struct {
	*Service
	reader  urlinput.Reader
	task    fsm.TaskID
	outputs *archive.Outputs
}

// PermitDownload is Result.PermitRead for a caller.
func (s *Service) PermitDownload(ctx context.Context, c *pipeline.Caller, r *Result) error {
	return r.PermitRead(ctx, urlinput.CallersReadRule(s.host, c))
}

// Find returns nil unless a task's stored outputs are in a bucket.
func (s *Service) Find(ctx context.Context, reader urlinput.Reader, task fsm.TaskID) (*Result, error) {
	outputs, err := archive.Feature.Of(s.host).FindOutputs(ctx, reader.Namespace, task)
	if outputs == nil || outputs.Objects == nil {
		return nil, err
	}
	return &Result{s, reader, task, outputs}, nil
}

// digestPrefix starts what stands for the digest of a tar of objects. No content has such a SHA-256.
const digestPrefix = "00000000000000000000000000000001"

// DigestOf returns the name under which the API serves a task's objects as a tar. It differs between attempts.
func DigestOf(task fsm.TaskID, objects *fsm.Remote) string {
	return fmt.Sprintf("%s%.16s%016x", digestPrefix, objects.Version, uint64(task))
}

// IsDigest reports whether a valid digest is one of DigestOf.
func IsDigest(digest string) bool { return strings.HasPrefix(digest, digestPrefix) }

// FindByDigest is Find for the result of DigestOf, and never returns nil without an error.
func (s *Service) FindByDigest(ctx context.Context, reader urlinput.Reader, digest string) (*Result, error) {
	current, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if err := s.host.Barrier(current); err != nil {
		return nil, err
	}
	number, _ := strconv.ParseUint(digest[len(digest)-16:], 16, 64)
	r, err := s.Find(ctx, reader, fsm.TaskID(number))
	if err == nil && (r == nil || DigestOf(r.task, r.outputs.Objects) != digest) {
		return nil, pipeline.Errorf(client.CodeNotFound, "namespace %q has no such outputs, or their manifest has expired", reader.Namespace)
	}
	return r, err
}

func (r *Result) openRecord(ctx context.Context) (io.Reader, error) {
	if r.outputs.Data != nil {
		return bytes.NewReader(r.outputs.Data), nil
	}
	return blobs.Feature.Of(r.host).Open(ctx, r.reader.Namespace, r.outputs.Digest, 0)
}

func (r *Result) url() string { return r.outputs.Objects.URL }

func (r *Result) access() fsm.RemoteAccess { return r.outputs.Objects.Access[0] }

// Uses reports whether the objects are read with some secret, at some host.
func (r *Result) Uses(access fsm.RemoteAccess) bool { return r.access() == access }

// PermitRead returns a problem if a rule, which may be nil, forbids one of the objects.
func (r *Result) PermitRead(ctx context.Context, rule policy.ReadRule) error {
	forbidden := urlinput.PermitRead(rule, r.outputs.Objects)
	if forbidden == nil {
		return nil
	}
	record, err := r.openRecord(ctx)
	if err != nil {
		return err
	}
	for e, err := range entriesOf(record, r.url()) { // the rule may be about a directory that has none of them
		if err != nil {
			return err
		}
		if rule(r.url()+e.Name, false) != "" {
			return forbidden
		}
	}
	return nil
}

// Sign returns a worker's links to some of the objects.
func (r *Result) Sign(ctx context.Context, rule policy.ReadRule, names []string) ([]string, error) {
	for _, name := range names { // the worker chooses them
		if err := urlinput.PermitRead(rule, &fsm.Remote{URL: r.url() + name}); err != nil {
			return nil, err
		}
	}
	return r.inputs.Sign(ctx, r.reader, r.outputs.Objects, names)
}

func (r *Result) openDirectory(url string) (*directory, error) {
	d, err := r.open(r.reader, r.access(), url)
	if err != nil {
		return nil, pipeline.Errorf(client.CodeNotFound, "the outputs of task %s are in %.200s, but %v", r.task, r.url(), err)
	}
	return d, nil
}

// ChangedError says that an object is not the one that its task wrote.
type ChangedError struct{ URL string }

func (e *ChangedError) Error() string {
	return fmt.Sprintf("%.200q has been changed or deleted", e.URL)
}

// problem converts the error of reading an object for the API.
func (r *Result) problem(name string, err error) error {
	if errors.Is(err, s3.ErrChanged) {
		err = &ChangedError{r.url() + name}
	}
	switch {
	case err == nil:
		return nil
	case errors.As(err, new(*ChangedError)):
		return errors.Join(pipeline.Errorf(client.CodeNotFound, "%v since task %s wrote it", err, r.task), err)
	case errors.Is(err, s3.ErrArchived):
		return pipeline.Errorf(client.CodeNotFound, "%.200q: %v", r.url()+name, err)
	}
	return pipeline.Errorf(client.CodeSourceFailed, "%.200q cannot be read now: %s", r.url()+name, explain(err, r.access()))
}

// Verifier checks the results that lie below one URL. Once there are many objects, it lists
// that prefix instead of looking each one up. It is for one goroutine.
type Verifier struct {
	URL string // may be empty for a single result
	// NeedsManifest also requires the manifest's object, if the task wrote one. It may be
	// that of another task with the same directory.
	NeedsManifest bool

	asked  int
	listed map[[16]byte]bool // by fingerprint; nil until the prefix has been listed
}

// anyETag is for an object that only has to exist. No file in a manifest has it.
const anyETag = ""

func fingerprint(url, etag string) [16]byte {
	sum := sha256.Sum256([]byte(url + "\x00" + etag))
	return [16]byte(sum[:16])
}

// Verify returns an error for the API unless all objects of a result are as their task wrote them.
// For one that is not, the error wraps a *ChangedError.
func (v *Verifier) Verify(ctx context.Context, r *Result) error {
	d, err := r.openDirectory(r.url())
	if err != nil {
		return err
	}
	record, err := r.openRecord(ctx)
	if err != nil {
		return err
	}
	var unsure []entry
	for e, err := range entriesOf(record, r.url()) {
		if err != nil {
			return err
		}
		if e.Type != typeFile {
			continue
		}
		if err := v.listIfMany(ctx, r); err != nil {
			return err
		}
		if !v.listed[fingerprint(r.url()+e.Name, e.ETag)] {
			unsure = append(unsure, e)
		}
		if len(unsure) == maxCheckedNames {
			if err := d.requireUnchanged(ctx, unsure); err != nil {
				return r.problem("", err)
			}
			unsure = unsure[:0]
		}
	}
	if v.NeedsManifest && !v.listed[fingerprint(r.url()+ManifestName, anyETag)] {
		_, err := tar.NewReader(record).Next()
		if err == io.EOF { // see Files.hasOwn
			unsure = append(unsure, entry{Name: ManifestName, ETag: anyETag})
		} else if err != nil {
			return err
		}
	}
	return r.problem("", d.requireUnchanged(ctx, unsure))
}

func (v *Verifier) listIfMany(ctx context.Context, r *Result) error {
	v.asked++
	if v.asked <= fewNames || v.listed != nil {
		return nil
	}
	url := cmp.Or(v.URL, r.url())
	d, err := r.openDirectory(url)
	if err != nil {
		return err
	}
	v.listed = map[[16]byte]bool{}
	_, _ = d.list(ctx, "", maxListedObjects, func(name, etag string) { // the lookups meet a lasting error too
		if path.Base(name) == ManifestName {
			etag = anyETag
		}
		v.listed[fingerprint(url+name, etag)] = true
	})
	return nil
}

func (d *directory) requireUnchanged(ctx context.Context, files []entry) error {
	return d.forEach(ctx, len(files), requestTimeout, func(ctx context.Context, i int) error {
		now, err := d.lookUp(ctx, files[i].Name)
		unchanged := now.exists && (files[i].ETag == anyETag || files[i].ETag == now.etag)
		if err == nil && !unchanged {
			return &ChangedError{d.url + files[i].Name}
		}
		return err
	})
}
