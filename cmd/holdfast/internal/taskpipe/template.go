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
	pinned   bool            // its URLs have their versions
}

// uploadTemplate uploads the template's inputs. After the first time, they must be unchanged.
func (p *pipe) uploadTemplate(ctx context.Context) error {
	t := p.template
	spec := t.local
	spec.Inputs = slices.Clone(spec.Inputs)
	err := p.persist(ctx, func() error {
		return p.client.UploadInputs(ctx, client.UploadOptions{Warn: p.warn, ForTasks: true}, &spec)
	})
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

// pinTemplate has later tasks ask for the versions of the URLs that a task got.
func (p *pipe) pinTemplate(ctx context.Context, id string) error {
	t := p.template
	if !slices.ContainsFunc(t.local.Inputs, func(in client.Input) bool { return in.URL != "" && in.Version == "" }) || t.pinned {
		return nil
	}
	var task *client.Task
	err := p.persist(ctx, func() (err error) {
		task, err = p.client.Get(ctx, id)
		return err
	})
	if err != nil || task.Spec == nil {
		return err
	}
	for i, in := range task.Spec.Inputs[len(task.Spec.Inputs)-len(t.local.Inputs):] {
		t.local.Inputs[i].Version = in.Version
		t.uploaded.Inputs[i].Version = in.Version
	}
	t.pinned = true
	return nil
}
