package imagebuild

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"holdfast/client"
)

const (
	cleanUpTimeout = 10 * time.Second
	reportInterval = 5 * time.Second
)

// workspace is where a builder's steps run.
type workspace struct {
	name         string
	stopRenewing func()
	setup        setup
	files        string // the save that it equals between steps

	running *client.Workspace // nil until it is known to run
	stopped bool
}

// setup is what a workspace must be restarted to change.
type setup struct {
	ids     string // USER:GROUP
	secrets grants
}

// Close deletes the build's workspace, even if ctx has ended. A further step creates another.
func (b *Builder) Close(ctx context.Context) {
	w := b.workspace
	if w == nil {
		return
	}
	b.workspace = nil
	w.stopRenewing()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()
	_ = b.api.DeleteWorkspace(ctx, w.name) // otherwise the end of its lease does
}

func randomID() string { return strings.ToLower(rand.Text()[:12]) }

// create replaces the workspace by one with the files of all steps so far. It does not wait.
func (b *Builder) create(ctx context.Context, s setup) (*client.Workspace, error) {
	b.Close(ctx)
	b.held.renew(ctx, b.api) // a workspace may end before its first renewal
	name := "build-" + randomID()
	b.workspace = &workspace{name: name, stopRenewing: keepAlive(b.api, name, b.held), files: b.files}
	return b.launch(ctx, b.files, s)
}

// launch starts the workspace from a save or from its own files.
func (b *Builder) launch(ctx context.Context, from string, s setup) (*client.Workspace, error) {
	w := b.workspace
	w.setup = s
	w.running = nil
	w.stopped = false
	spec := b.spec
	spec.User = s.ids
	spec.UseSecrets = s.secrets.stored
	spec.Secrets = s.secrets.inline
	req := client.WorkspaceRequest{Name: w.name, Spec: &spec, From: from}
	req.TTL = new(client.Duration(Lease))
	req.OnDeadline = "delete"
	return b.api.CreateWorkspace(ctx, req)
}

// awaitNode waits until the workspace has a node, which decides the architecture.
func (b *Builder) awaitNode(ctx context.Context, w *client.Workspace) (_ *client.Workspace, err error) {
	const lastPause = 64 * time.Millisecond
	for pause := time.Millisecond; w.Node == ""; pause *= 2 {
		if pause > lastPause {
			err = b.awaitRunning(ctx)
			return b.workspace.running, err
		}
		time.Sleep(pause)
		if w, err = b.api.Workspace(ctx, w.Name); err != nil {
			return nil, err
		}
	}
	return w, nil
}

func (b *Builder) awaitRunning(ctx context.Context) error {
	w := b.workspace
	for reported := ""; w.running == nil; {
		limited, cancel := context.WithTimeout(ctx, reportInterval)
		running, err := b.api.WaitWorkspace(limited, w.name)
		slow := limited.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil {
			w.running = running
			return nil
		}
		if !slow {
			return err
		}
		if now, err := b.api.Workspace(ctx, w.name); err == nil && now.Waiting != "" && now.Waiting != reported {
			reported = now.Waiting
			fmt.Fprintln(b.log, "waiting:", reported)
		}
	}
	return nil
}

// resume has the workspace run, with the files of all steps so far.
func (b *Builder) resume(ctx context.Context) error {
	if b.workspace != nil && b.workspace.files == b.files {
		return b.resumeWith(ctx, b.workspace.setup)
	}
	return b.resumeWith(ctx, b.setupFor(rootIDs, nil))
}

// resumeWith is resume with a certain setup.
func (b *Builder) resumeWith(ctx context.Context, s setup) (err error) {
	switch w := b.workspace; {
	case w == nil || w.files != b.files:
		_, err = b.create(ctx, s)
	case w.stopped || !reflect.DeepEqual(w.setup, s):
		err = b.restart(ctx, s)
	}
	if err != nil {
		return err
	}
	return b.awaitRunning(ctx)
}

// restart keeps the node's copy of the files, which a new workspace would have to unpack.
func (b *Builder) restart(ctx context.Context, s setup) error {
	if !b.workspace.stopped {
		if err := b.awaitRunning(ctx); err != nil {
			return err
		}
		if err := b.stop(ctx); err != nil {
			return err
		}
	}
	_, err := b.launch(ctx, b.workspace.name, s)
	return err
}

func (b *Builder) stop(ctx context.Context) error {
	_, err := b.api.StopWorkspaceFilesOnly(ctx, b.workspace.name)
	b.workspace.stopped = err == nil
	return err
}

// interrupted reports whether a step failed because its workspace lost or left its node,
// or its command lost its server.
func (b *Builder) interrupted(ctx context.Context, err error) bool {
	if failed, ok := errors.AsType[*commandError](err); ok && (failed.reason == "lost" || failed.reason == "out_of_memory") {
		return failed.reason == "lost"
	}
	w := b.workspace
	if w == nil || w.running == nil || w.stopped {
		return false
	}
	now, err := b.api.Workspace(ctx, w.name)
	return err == nil && (now.State != "running" || now.Task != w.running.Task || now.Attempt != w.running.Attempt)
}

// asRoot is for file operations. On the native runtime, any user owns every file.
func (b *Builder) asRoot(ctx context.Context) context.Context {
	if b.HasUsers() {
		return client.AsUser(ctx, rootIDs)
	}
	return ctx
}
