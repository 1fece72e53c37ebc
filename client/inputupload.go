package client

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"holdfast/client/blob"
	"holdfast/client/internal/digestcache"
	"holdfast/client/units"
)

// UploadInputs uploads the inputs that name a local Path, as one transfer, and
// changes them to refer to the blobs. It makes no request if there are none.
func (c *Client) UploadInputs(ctx context.Context, o UploadOptions, specs ...*TaskSpec) error {
	steps := make([]uploadStep, len(specs))
	for i, spec := range specs {
		steps[i].spec = spec
	}
	return c.uploadSteps(ctx, o, steps)
}

// UploadJobInputs is UploadInputs for the steps of a job, and for their items. If the
// lines and items are too many for one request, it uploads them too, as ItemsBlob.
func (c *Client) UploadJobInputs(ctx context.Context, o UploadOptions, job *JobSpec) error {
	steps := make([]uploadStep, len(job.Steps))
	for i := range job.Steps {
		steps[i] = uploadStep{&job.Steps[i].TaskSpec, job.Steps[i].Items}
	}
	if err := c.uploadSteps(ctx, o, steps); err != nil {
		return err
	}
	return c.uploadLongArrays(ctx, o, job)
}

// uploadStep is a spec, and the items that add inputs to it.
type uploadStep struct {
	spec  *TaskSpec
	items []Item
}

// earlyCheckBytes is how large inputs must be for a request to cost less than reading them.
const earlyCheckBytes = 64 << 20

// inputUpload collects the local inputs of one transfer.
type inputUpload struct {
	UploadOptions
	transfer transfer
	digests  digestcache.Cache
	contents []*content
	stdin    *content // nil without Stdin
	byPath   map[Input]*content
	pending  map[*Input]pendingInput
	anyNames func() (bool, error) // asks the cluster once
}

// content is a local file or directory, which several inputs may name.
type content struct {
	source     blob.Source
	outline    blob.Outline
	surveyedAt time.Time
	whole      bool // a spec uses it, so it needs a blob of its own

	chunks []blob.Chunk
	blob   string // the digest of the blob that stores it
	part   BlobPart
}

// pendingInput is what an input becomes once its content is stored.
type pendingInput struct {
	to      Input
	content *content
}

func (c *Client) uploadSteps(ctx context.Context, o UploadOptions, steps []uploadStep) error {
	u := &inputUpload{
		UploadOptions: o, transfer: transfer{client: c, progress: o.Progress, forInputs: true, total: -1},
		digests: digestcache.Cache(c.cfg.DigestCache), byPath: map[Input]*content{}, pending: map[*Input]pendingInput{},
	}
	u.anyNames = sync.OnceValues(func() (bool, error) {
		err := u.transfer.start(ctx, UploadRequest{Blobs: []ChunkList{}})
		return u.transfer.plan.AnyNames, err
	})
	if o.CheckFit {
		u.transfer.check = func(limits *InputLimits) error { return u.checkFit(limits, steps) }
	}
	if err := u.collect(ctx, steps); err != nil {
		return err
	}
	u.warnOfPrivateFiles()
	if err := u.askCluster(ctx); err != nil {
		return err
	}
	if err := u.scan(ctx); err != nil {
		return err
	}
	if err := u.store(ctx); err != nil {
		return err
	}
	for input, p := range u.pending {
		p.to.Blob = p.content.blob
		p.to.Part = p.content.part
		if !u.transfer.plan.ModTimes {
			p.to.ModTime = input.ModTime
		}
		*input = p.to
	}
	if u.stdin != nil {
		for _, step := range steps {
			step.spec.StdinBlob = u.stdin.blob
		}
	}
	return nil
}

// collect finds the local inputs and their sizes, and reads none of them.
func (u *inputUpload) collect(ctx context.Context, steps []uploadStep) error {
	for _, step := range steps {
		if err := u.add(ctx, step.spec.Inputs, true); err != nil {
			return err
		}
		for i, item := range step.items {
			if err := u.add(ctx, item.Inputs, false); err != nil {
				return fmt.Errorf("item %d: %w", i+1, err)
			}
		}
	}
	if u.Stdin != nil {
		if err := checkBlobSize("standard input", u.StdinBytes); err != nil {
			return err
		}
		u.stdin = &content{source: u.Stdin, outline: blob.Outline{Size: u.StdinBytes}, whole: true}
		u.contents = append(u.contents, u.stdin)
	}
	return nil
}

// askCluster starts an empty upload if its plan could save work: by refusing large inputs
// before they are read, or by allowing small ones to be stored together.
func (u *inputUpload) askCluster(ctx context.Context) error {
	var bytes int64
	small := 0
	for _, c := range u.contents {
		if c.chunks == nil {
			bytes += c.outline.Size
		}
		if c.canBePart() {
			small++
		}
	}
	mayRefuse := u.CheckFit && bytes >= earlyCheckBytes
	if !mayRefuse && small < minParts {
		return nil
	}
	t := &u.transfer
	if err := t.start(ctx, UploadRequest{Blobs: []ChunkList{}}); err != nil {
		return err
	}
	if mayRefuse && t.plan.InputLimits != nil {
		return t.check(t.plan.InputLimits)
	}
	return nil
}

// scan finds the chunks of all contents.
func (u *inputUpload) scan(ctx context.Context) (err error) {
	cacheGrew := false
	for _, c := range u.contents {
		if c.chunks == nil {
			if c.chunks, err = blob.Scan(ctx, c.source, u.transfer.advance); err != nil {
				return err
			}
			remembered := u.digests.Put(c.outline, c.surveyedAt, c.chunks)
			cacheGrew = cacheGrew || remembered
		}
		c.blob, c.outline.Size = blob.Sum(c.chunks)
	}
	if cacheGrew {
		u.digests.Trim()
	}
	return nil
}

func (u *inputUpload) store(ctx context.Context) (err error) {
	t, blobs := &u.transfer, u.contents
	if t.plan.InputParts {
		if blobs, err = bundleSmall(ctx, blobs); err != nil {
			return err
		}
	}
	var lists []ChunkList
	for _, c := range blobs {
		t.sources = append(t.sources, c.source)
		lists = append(lists, ChunkList{Chunks: c.chunks})
	}
	err = t.store(ctx, lists)
	if err != nil && ctx.Err() == nil { // a wrong digest must not fail the next try too
		for _, c := range blobs {
			u.digests.Forget(c.outline)
		}
	}
	return err
}

func (u *inputUpload) add(ctx context.Context, inputs []Input, whole bool) error {
	for i, in := range inputs {
		if IsURL(in.Path) && in.URL == "" {
			inputs[i].URL, inputs[i].Path, inputs[i].FollowLinks = in.Path, "", false
		}
		if inputs[i].Path == "" {
			continue
		}
		local := in.Path
		if !filepath.IsAbs(local) {
			local = filepath.Join(u.Dir, local)
		}
		to, src, err := localSource(in, local, directoryRules{u.Warn, u.anyNames})
		if err != nil {
			return fmt.Errorf("input %q: %w", in.Path, err)
		}
		key := Input{Path: local, FollowLinks: in.FollowLinks}
		c := u.byPath[key]
		if c == nil {
			c = &content{source: src, surveyedAt: time.Now()}
			if c.outline, err = blob.Survey(ctx, src); err != nil {
				return err
			}
			c.chunks = u.digests.Get(c.outline)
			u.byPath[key] = c
			u.contents = append(u.contents, c)
		}
		if err := checkBlobSize(fmt.Sprintf("input %q", in.Path), c.outline.Size); err != nil {
			return err
		}
		c.whole = c.whole || whole
		u.pending[&inputs[i]] = pendingInput{to, c}
	}
	return nil
}

func checkBlobSize(what string, size int64) error {
	if size > blob.MaxBytes {
		return fmt.Errorf("%s has %s, and the limit is %s: %w", what, units.FormatSize(size), units.FormatSize(blob.MaxBytes), blob.ErrTooLarge)
	}
	return nil
}

// checkFit counts only the local inputs. The server counts all when the task is submitted.
func (u *inputUpload) checkFit(limits *InputLimits, steps []uploadStep) error {
	count := func(tally *InputTally, inputs []Input) error {
		for i := range inputs {
			p, local := u.pending[&inputs[i]]
			if !local {
				continue
			}
			if err := tally.Add(p.content.outline.Size); err != nil {
				return fmt.Errorf("input %q: %w", inputs[i].Path, err)
			}
		}
		return nil
	}
	for _, step := range steps {
		tally := limits.tally(step.spec)
		if err := count(&tally, step.spec.Inputs); err != nil {
			return err
		}
		if u.Stdin != nil {
			if err := tally.Copy(u.stdin.outline.Size); err != nil {
				return fmt.Errorf("standard input: %w", err)
			}
		}
		for i, item := range step.items {
			own := tally
			if err := count(&own, item.Inputs); err != nil {
				return fmt.Errorf("item %d: %w", i+1, err)
			}
		}
	}
	return nil
}
