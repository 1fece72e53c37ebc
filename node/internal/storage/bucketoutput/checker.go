package bucketoutput

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/stall"
	"holdfast/node/internal/lib/share"
)

// This file is the worker's part of the check that precedes an upload.

const (
	// maxComparisons bounds how often a name's object is compared in one check, if it keeps changing.
	maxComparisons = 3
	compareBytes   = 64 << 10
)

// candidate is a name that a task may write. Only a file has object.open.
type candidate struct {
	object
	isObject, isUnchanged bool

	equals, differsFrom string // the ETags of the objects that it has been compared with

	// The outcome of the latest check.
	spared  bool // the bucket has its bytes already
	missing bool // it is unchanged, and has no object
}

// candidatesOf refuses a name that no object can have.
func (u *uploader) candidatesOf(files *Files) (all []*candidate, _ error) {
	url := u.attempt.Spec.OutputTo.URL
	for i, e := range files.entries {
		c := &candidate{object: object{name: e.Name}}
		if e.Type == typeFile {
			c.object, c.isObject = files.objectOf(&files.entries[i], files.sources[i]), true
		}
		all = append(all, c)
	}
	if !files.hasOwn {
		all = append(all, &candidate{object: object{name: ManifestName}, isObject: true})
	}
	spellings := map[string]string{}
	admit := func(name string) error {
		if err := checkName(url, name); err != nil { // a message could not even carry some
			return err
		}
		if other, taken := spellings[s3.Slashed(name)]; taken && other != name {
			return fmt.Errorf("%.100q and %.100q are one object on some services: rename one", other, name)
		}
		spellings[s3.Slashed(name)] = name
		return nil
	}
	for _, c := range all {
		if err := admit(c.name); err != nil {
			return nil, err
		}
	}
	var leftOut error
	for _, o := range files.unchanged {
		if err := admit(o.name); err != nil {
			leftOut = err
			continue
		}
		all = append(all, &candidate{object: o, isUnchanged: true})
	}
	if leftOut != nil {
		u.notes = append(u.notes, "an unchanged input is not in the bucket: "+leftOut.Error())
	}
	return all, nil
}

// check has a server look at all names. A task that finds an unchanged input missing takes the
// directory for itself, or its copy could replace what another task is making of that file.
func (u *uploader) check(ctx context.Context, all []*candidate) error {
	return u.keepTrying(ctx, func() error {
		err := u.checkAll(ctx, all, false)
		if err != nil || !slices.ContainsFunc(all, func(c *candidate) bool { return c.missing }) {
			return err
		}
		if _, err := call(ctx, u.attempt, finishStep, finishRequest{}); err != nil {
			return err
		}
		return u.checkAll(ctx, all, true)
	})
}

func (u *uploader) checkAll(ctx context.Context, all []*candidate, alone bool) error {
	var sum findings
	for some := range slices.Chunk(all, maxCheckedNames) {
		found, err := u.checkSome(ctx, some, alone)
		if err != nil {
			return err
		}
		sum = findings{Claimed: sum.Claimed || found.Claimed, Used: sum.Used || found.Used, Replaced: merge(sum.Replaced, found.Replaced)}
	}
	u.findings = sum
	return nil
}

// checkSome repeats its call until all the objects that the server would spare have their files' bytes.
func (u *uploader) checkSome(ctx context.Context, some []*candidate, alone bool) (findings, error) {
	for range maxComparisons {
		req := make([]checkedName, len(some))
		for i, c := range some {
			req[i] = checkedName{Name: c.name, IsObject: c.isObject, DiffersFrom: c.differsFrom, IsUnchanged: c.isUnchanged, Alone: alone}
			if c.open != nil {
				req[i].Size = &c.size
			}
			c.spared, c.missing = false, false
		}
		found, err := call(ctx, u.attempt, checkStep, req)
		if err != nil {
			return found, err
		}
		for _, position := range found.Missing {
			some[position].missing = true
		}
		comparing, groupCtx := errgroup.WithContext(ctx)
		comparing.SetLimit(parallelParts)
		for _, s := range found.Similar {
			comparing.Go(func() error { return u.compare(groupCtx, some[s.Position], s.ETag) })
		}
		if err := comparing.Wait(); err != nil {
			return found, err
		}
		if !slices.ContainsFunc(found.Similar, func(s similar) bool { return !some[s.Position].spared }) {
			return found, nil
		}
	}
	return findings{}, &Fault{faultConflict, fmt.Sprintf("objects below %.200s keep changing", u.attempt.Spec.OutputTo.URL)}
}

// compare reads an object, because its ETag depends on its parts and its encryption.
func (u *uploader) compare(ctx context.Context, c *candidate, etag string) error {
	equal := c.size == 0 || c.equals == etag
	if !equal {
		var err error
		if equal, err = u.hasSameBytes(ctx, c.object, etag); err != nil {
			return err
		}
	}
	if equal {
		c.equals, c.spared = etag, true
	} else {
		c.differsFrom = etag
	}
	return nil
}

// hasSameBytes reports false for an object that has changed meanwhile, or that the bucket refuses to send.
func (u *uploader) hasSameBytes(ctx context.Context, o object, etag string) (bool, error) {
	to := u.attempt.Spec.OutputTo
	release, err := u.parts.Take(ctx, share.Claim{Namespace: fsm.NamespaceName(u.attempt.Spec.Shape.Namespace)}, outageKeep)
	if err != nil {
		return false, faultOf(err, to.URL, to.Access)
	}
	defer release()
	link, err := call(ctx, u.attempt, readStep, o.name)
	if err != nil {
		return false, err
	}
	file, err := o.open()
	if err != nil {
		return false, err
	}
	defer file.Close()
	ctx, cancel := stall.Watch(ctx, stallTimeout)
	defer cancel()
	equal, err := u.matchesLink(ctx, link, etag, io.NewSectionReader(file, 0, o.size))
	if err != nil {
		return false, faultOf(stall.Explain(ctx, err), to.URL, to.Access)
	}
	return equal, nil
}

func (u *uploader) matchesLink(ctx context.Context, link, etag string, file *io.SectionReader) (bool, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, link, nil)
	if err != nil {
		return false, errors.New("the signed link is malformed")
	}
	resp, err := u.pacer.RoundTrip(req)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK && !isRefusalStatus(resp.StatusCode) {
		return false, fmt.Errorf("the bucket responds with status %d", resp.StatusCode)
	}
	isThatObject := resp.StatusCode == http.StatusOK && strings.Trim(resp.Header.Get("ETag"), `"`) == etag
	if !isThatObject || resp.ContentLength >= 0 && resp.ContentLength != file.Size() {
		return false, nil
	}
	body := stall.Reader(ctx, resp.Body)
	ours, theirs := make([]byte, compareBytes), make([]byte, compareBytes)
	for left := file.Size(); left > 0; left -= compareBytes {
		n := min(left, compareBytes)
		if _, err := io.ReadFull(file, ours[:n]); err != nil {
			return false, err
		}
		if _, err := io.ReadFull(body, theirs[:n]); err != nil {
			return false, err
		}
		if !bytes.Equal(ours[:n], theirs[:n]) {
			return false, nil
		}
	}
	return true, nil
}
