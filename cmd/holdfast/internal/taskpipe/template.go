package taskpipe

import (
	"context"
	"fmt"
	"slices"

	"holdfast/client"
)

// template is what all tasks have in common. Its inputs are read once, so that every task
// sees the same version of them.
type template struct {
	local    client.TaskSpec // whose inputs name files
	uploaded client.TaskSpec // whose inputs name blobs
}

// uploadTemplate uploads the template's inputs. After the first time, they must be unchanged.
func (p *pipe) uploadTemplate(ctx context.Context) error {
	t := p.template
	spec := t.local
	spec.Inputs = slices.Clone(spec.Inputs)
	err := p.persist(ctx, func() error { return p.client.UploadInputs(ctx, client.UploadOptions{Warn: p.warn}, &spec) })
	if err != nil {
		return err
	}
	for i, first := range t.uploaded.Inputs {
		if spec.Inputs[i].Blob != first.Blob {
			return fmt.Errorf("the input %s has changed, and the cluster no longer has the version from the start: create a new executor", t.local.Inputs[i].Path)
		}
	}
	t.uploaded = spec
	return nil
}
