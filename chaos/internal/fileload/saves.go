package fileload

import (
	"context"
	"errors"
	"fmt"

	"holdfast/client"
)

type save struct {
	workspace string
	printed   string       // by the command that changed it
	blob      *client.Blob // nil unless it was saved in time
	err       error
}

func (l *Load) prepareSaves(ctx context.Context) error {
	for i := range l.files.Workspaces {
		s := &save{workspace: fmt.Sprint("files", i)}
		spec := client.TaskSpec{Constraints: l.OnWorker(i)}
		if _, err := l.Client.CreateWorkspace(ctx, client.WorkspaceRequest{Name: s.workspace, Spec: &spec}); err != nil {
			return err
		}
		if _, err := l.Client.WaitWorkspace(ctx, s.workspace); err != nil {
			return err
		}
		l.saves = append(l.saves, s)
	}
	return nil
}

func (l *Load) changeAndSave(ctx context.Context, s *save) error {
	change := client.ExecRequest{Command: []string{"/bin/sh", "-ec", writeOutput(l.files.SaveMiB)}}
	err := retries.For(ctx, "the change", func() error {
		result, err := l.Client.ExecWorkspace(ctx, s.workspace, change, nil)
		if err != nil {
			return err
		}
		if result.ExitCode != 0 {
			return fmt.Errorf("exit code %d: %s%s", result.ExitCode, result.Message, result.Stderr)
		}
		s.printed = result.Stdout
		return nil
	})
	if err != nil {
		return err
	}
	return retries.For(ctx, "the save", func() error {
		w, err := l.Client.SaveWorkspace(ctx, s.workspace)
		if err != nil {
			return err
		}
		if w.Save == nil {
			return errors.New("the response names no save")
		}
		s.blob = w.Save
		return nil
	})
}
