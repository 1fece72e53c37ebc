package client

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"holdfast/client/blob"
	"holdfast/internal/digestcache"
	"holdfast/internal/spool"
	"holdfast/internal/units"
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
	o.ForTasks = true
	steps := make([]uploadStep, len(job.Steps))
	for i := range job.Steps {
		steps[i] = uploadStep{spec: &job.Steps[i].TaskSpec, items: job.Steps[i].Items, inputsFrom: job.Steps[i].InputsFrom}
		if found := job.Steps[i].Found; found != nil {
			steps[i].directories = found.Directories
		}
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

	inputsFrom  []string
	directories []Input // no task gets one of these as a whole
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
	warned   map[string]bool
	limits   *InputLimits // nil until clusterLimits has asked
}

// content is a local file or directory, which several inputs may name.
type content struct {
	source     blob.Source
	local      string // its path; "" for standard input
	found      findings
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
	if o.CheckFit {
		u.transfer.check = func(limits *InputLimits) error { return u.checkFit(limits, steps) }
	}
	if err := u.collect(ctx, steps); err != nil {
		return err
	}
	if o.StdinStream != nil {
		stdin, err := u.spoolStdin(ctx, steps)
		if err != nil {
			return err
		}
		defer stdin.Close()
		u.StdinBytes = stdin.Content().Size()
		u.Stdin = blob.Section(stdin.Content(), 0, u.StdinBytes)
	}
	if err := u.addStdin(); err != nil {
		return err
	}
	if err := u.withholdStdin(ctx, steps); err != nil {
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
		if err := u.add(ctx, step, step.spec.Inputs, true); err != nil {
			return err
		}
		if err := u.add(ctx, step, step.directories, true); err != nil {
			return err
		}
		if err := u.completeCheckout(ctx, step); err != nil {
			return err
		}
		for i, item := range step.items {
			if err := u.add(ctx, step, item.Inputs, false); err != nil {
				return fmt.Errorf("item %d: %w", i+1, err)
			}
		}
	}
	return nil
}

// spoolStdin stops reading as soon as there is more than a task could hold.
func (u *inputUpload) spoolStdin(ctx context.Context, steps []uploadStep) (*spool.File, error) {
	limit := blob.MaxBytes
	tooLarge := fmt.Errorf("the limit is %s: %w", units.FormatSize(limit), blob.ErrTooLarge)
	if u.CheckFit {
		limits, err := u.transfer.client.inputLimits(ctx)
		if err != nil {
			return nil, err
		}
		for i := 0; limits != nil && i < len(steps); i++ {
			if tally := limits.tally(steps[i].spec); tally.WorkBytes < limit {
				limit = tally.WorkBytes
				tooLarge = tally.Copy(limit + 1)
			}
		}
	}
	stdin, err := spool.Copy(ctx, u.StdinStream, limit)
	if errors.Is(err, spool.ErrTooLarge) {
		err = tooLarge
	}
	if err != nil {
		return nil, fmt.Errorf("standard input: %w", err)
	}
	return stdin, nil
}

func (u *inputUpload) addStdin() error {
	if u.Stdin == nil {
		return nil
	}
	u.stdin = &content{source: u.Stdin, outline: blob.Outline{Size: u.StdinBytes}, whole: true}
	u.contents = append(u.contents, u.stdin)
	return checkBlobSize("standard input", u.StdinBytes)
}

func (u *inputUpload) withholdStdin(ctx context.Context, steps []uploadStep) error {
	if !u.WithholdStdin {
		return nil
	}
	limits, err := u.clusterLimits(ctx)
	for _, step := range steps {
		step.spec.StdinWithheld = limits.Level >= checkoutLevel
	}
	return err
}

// askCluster starts an empty upload if its plan could refuse large inputs before they are read.
func (u *inputUpload) askCluster(ctx context.Context) error {
	var bytes int64
	for _, c := range u.contents {
		if c.chunks == nil {
			bytes += c.outline.Size
		}
	}
	if !u.CheckFit || bytes < earlyCheckBytes {
		return nil
	}
	limits, err := u.transfer.client.inputLimits(ctx)
	if err != nil || limits == nil {
		return err
	}
	return u.transfer.check(limits)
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

func (u *inputUpload) countParts() (count int) {
	for _, c := range u.contents {
		if c.canBePart() {
			count++
		}
	}
	return count
}

func (u *inputUpload) store(ctx context.Context) (err error) {
	t, blobs := &u.transfer, u.contents
	if u.countParts() >= minParts {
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

func (u *inputUpload) add(ctx context.Context, step uploadStep, inputs []Input, whole bool) error {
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
		var found findings
		rules := directoryRules{warn: u.Warn, anyNames: true, found: &found}
		if !in.Declared {
			rules.staysPrivate = func() (bool, error) { return u.staysPrivate(ctx) }
		}
		to, src, err := localSource(in, local, rules)
		if err != nil {
			return fmt.Errorf("input %q: %w", in.Path, err)
		}
		key := Input{Path: local, FollowLinks: in.FollowLinks, Declared: in.Declared}
		c := u.byPath[key]
		if c == nil {
			c = &content{source: src, local: local, surveyedAt: time.Now()}
			if c.outline, err = blob.Survey(ctx, src); err != nil {
				return err
			}
			c.found = found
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
	return u.checkDirectories(ctx, step, inputs)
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
