package imagebuild

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"holdfast/client"
	"holdfast/internal/lazyregexp"
)

var workspaceAdvice = lazyregexp.New(`(?m)to allow it, add --allow-host .*$`)

// Command is a step that runs a program.
type Command struct {
	Args   []string
	User   string            // USER[:GROUP]; default that of Config
	Env    map[string]string // for this step alone; variables of Config take precedence
	Mounts []Mount
	Script string // an executable file at ScriptPath
}

// ScriptPath is where a command finds its Script.
const ScriptPath = client.BuildMountsDir + "/script"

// Run runs a command in the working directory, and fails unless it exits with 0. What
// the command leaves running is killed.
func (b *Builder) Run(ctx context.Context, c Command) error {
	c.User = cmp.Or(c.User, b.Config.User)
	env := map[string]string{}
	maps.Copy(env, c.Env)
	for _, entry := range b.Config.Env {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	for _, m := range c.Mounts {
		delete(env, m.Env) // the sandbox has the secret's
	}
	mounts, err := b.identifyMounts(ctx, c.Mounts)
	if err != nil {
		return err
	}
	dir := b.absolute(".")
	err = b.step(ctx, func() error {
		return b.run(ctx, c, client.ExecRequest{Command: c.Args, Env: maps.Clone(env), WorkDir: dir, BuildStep: true})
	}, "run", c.Args, c.User, env, dir, mounts, c.Script)
	if err == nil {
		b.ranAs = c.User
	}
	return err
}

func (b *Builder) run(ctx context.Context, c Command, req client.ExecRequest) error {
	account, err := b.lookUpUser(ctx, c.User)
	if err != nil {
		return err
	}
	req.Env["HOME"] = cmp.Or(req.Env["HOME"], account.Home)
	// Secrets belong to the sandbox's own user. Where there are others, one sandbox serves all.
	s := b.setupFor(fmt.Sprintf("%d:%d", account.Uid, account.Gid), c.Mounts)
	asUser := ctx
	if b.HasUsers() {
		asUser = client.AsUser(ctx, nameForAPI(c.User, account))
		s.ids = rootIDs
	}
	if err := b.resumeWith(ctx, s); err != nil {
		return err
	}
	c.Mounts = append(b.secrets.common.mounts(account.Uid, account.Gid, c.Mounts), c.Mounts...)
	return b.execWithMounts(ctx, asUser, c, req)
}

// commandError is a result other than exit code 0, or the loss of the result.
type commandError struct {
	error
	reason string // of client.ExecResult
}

func (e *commandError) Unwrap() error { return e.error }

func (b *Builder) exec(ctx context.Context, req client.ExecRequest) error {
	r, err := b.api.ExecWorkspace(ctx, b.workspace.name, req, &client.ExecStreams{Stdout: b.log, Stderr: b.log})
	if client.IsUnavailable(err) && ctx.Err() == nil {
		// The command ends with its session, although the workspace may still run.
		return &commandError{err, "lost"}
	} else if err != nil {
		return err
	}
	message := b.explain(r)
	if r.ExitCode != 0 && r.Message == "" && UsesSetcap(req.Command) {
		message = "if setcap failed: " + SetcapAdvice
	}
	if r.ExitCode != 0 {
		text := strings.TrimSuffix(fmt.Sprintf("the command ended with exit code %d: %s", r.ExitCode, message), ": ")
		return &commandError{errors.New(text), r.Reason}
	}
	if message != "" { // such as a denied host, which apt-get update only warns of
		fmt.Fprintln(b.log, message)
	}
	return nil
}

// explain returns a result's message with advice that suits a build, whose workspace does not last.
func (b *Builder) explain(r *client.ExecResult) string {
	// Without any host there is no gateway that could report a denial.
	offline := len(b.spec.AllowHosts)+len(b.spec.Credentials) == 0
	switch {
	case b.hostsAdvice == "":
		return r.Message
	case offline && r.ExitCode != 0 && r.Message == "":
		return "if it needed the network, " + b.hostsAdvice
	}
	return workspaceAdvice().ReplaceAllLiteralString(r.Message, b.hostsAdvice)
}
