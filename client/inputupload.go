package client

import (
	"context"
	"fmt"
	"path/filepath"

	"holdfast/client/blob"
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

// inputUpload collects the local inputs of one transfer.
type inputUpload struct {
	UploadOptions
	sources []blob.Source // Stdin is the last
	byPath  map[Input]int // indexes of sources
	pending map[*Input]pendingInput
}

// pendingInput is what an input becomes once its source is stored.
type pendingInput struct {
	to     Input
	source int
}

func (c *Client) uploadSteps(ctx context.Context, o UploadOptions, steps []uploadStep) error {
	u := inputUpload{UploadOptions: o, byPath: map[Input]int{}, pending: map[*Input]pendingInput{}}
	for _, step := range steps {
		if err := u.add(step.spec.Inputs); err != nil {
			return err
		}
		for i, item := range step.items {
			if err := u.add(item.Inputs); err != nil {
				return fmt.Errorf("item %d: %w", i+1, err)
			}
		}
	}
	if o.Stdin != nil {
		u.sources = append(u.sources, o.Stdin)
	}
	t := transfer{client: c, progress: o.Progress, sources: u.sources, forInputs: true}
	if o.CheckFit {
		t.check = func(limits *InputLimits) error { return u.checkFit(limits, t.blobs, steps) }
	}
	if err := t.run(ctx); err != nil {
		return err
	}
	for input, p := range u.pending {
		p.to.Blob = t.blobs[p.source].Digest
		if !t.plan.ModTimes {
			p.to.ModTime = input.ModTime
		}
		*input = p.to
	}
	if o.Stdin != nil {
		for _, step := range steps {
			step.spec.StdinBlob = t.blobs[len(t.blobs)-1].Digest
		}
	}
	return nil
}

func (u *inputUpload) add(inputs []Input) error {
	for i, in := range inputs {
		if in.Path == "" {
			continue
		}
		local := in.Path
		if !filepath.IsAbs(local) {
			local = filepath.Join(u.Dir, local)
		}
		to, src, err := localSource(in, local, u.Warn)
		if err != nil {
			return fmt.Errorf("input %q: %w", in.Path, err)
		}
		key := Input{Path: local, FollowLinks: in.FollowLinks}
		if _, ok := u.byPath[key]; !ok {
			u.byPath[key] = len(u.sources)
			u.sources = append(u.sources, src)
		}
		u.pending[&inputs[i]] = pendingInput{to, u.byPath[key]}
	}
	return nil
}

// checkFit counts only the local inputs. The server counts all when the task is submitted.
func (u *inputUpload) checkFit(limits *InputLimits, blobs []Blob, steps []uploadStep) error {
	count := func(tally *InputTally, inputs []Input) error {
		for i := range inputs {
			p, local := u.pending[&inputs[i]]
			if !local {
				continue
			}
			if err := tally.Add(blobs[p.source].Size); err != nil {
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
			if err := tally.Copy(blobs[len(blobs)-1].Size); err != nil {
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
