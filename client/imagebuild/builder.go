package imagebuild

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/user"

	"holdfast/client"
	"holdfast/client/lazyregexp"
)

const (
	// defaultPath is Docker's, for an image that sets none.
	defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	rootIDs     = "0:0"
	// workDir belongs to a workspace, and no image includes it.
	workDir = "/work"

	// abandonedAfter is when the workspace of a builder that died is deleted.
	abandonedAfter  = 12 * time.Hour
	cleanUpTimeout  = 10 * time.Second
	reportInterval  = 5 * time.Second
	maxAccountBytes = 1 << 20
	maxAccounts     = 50_000 // each takes more memory than its line
)

var workspaceAdvice = lazyregexp.New(`(?m)to allow it, add --allow-host .*$`)

// Options say what a build starts from.
type Options struct {
	Spec client.TaskSpec // the base image, and the limits and grants of the steps
	From string          // the digest of a save with further files, if any
	Log  io.Writer       // gets the steps' output

	// HostsAdvice says how to give steps hosts. A step that may have lacked one ends with it.
	HostsAdvice string
}

// Builder is a build in progress.
type Builder struct {
	// Config starts as the base image's. Steps use it, and Commit stores it.
	Config client.ImageConfig
	// NoCache makes the following steps run even if they are cached.
	NoCache bool
	// Architecture is that of the image, such as amd64.
	Architecture string

	api   *client.Client
	log   io.Writer
	name  string // of the workspace
	spec  client.TaskSpec
	cache *cache

	hostsAdvice string

	runningAs string // user and group IDs, or "" while the workspace is stopped
	skipTo    string // the digest of the last cached step, if the workspace is behind it
	inWorkDir int    // entries that the base has there
}

// Start creates the build's workspace. The caller must call Close.
func Start(ctx context.Context, api *client.Client, o Options) (_ *Builder, err error) {
	b := &Builder{api: api, log: cmp.Or(o.Log, io.Discard), name: newName(), spec: o.Spec, hostsAdvice: o.HostsAdvice}
	b.spec.Writable = true
	b.spec.KeepTmp = true // for later steps
	b.spec.WorkDir = ""
	defer func() {
		if err != nil {
			b.Close(ctx)
		}
	}()
	w, err := b.launch(ctx, o.From, rootIDs)
	if err != nil {
		return nil, err
	}
	base, err := api.WorkspaceImage(ctx, b.name)
	if err != nil {
		return nil, err
	}
	b.Architecture = base.Architecture
	b.Config = base.Config
	b.Config.User = cmp.Or(o.Spec.User, b.Config.User)
	if _, set := b.LookupEnv("PATH"); !set {
		b.Setenv("PATH", defaultPath)
	}
	// Later starts must find the same files, even if the tag moves.
	b.spec.Image = w.Image
	b.spec.Abilities = append(slices.Clone(b.spec.Abilities), "arch_"+base.Architecture)
	if b.inWorkDir, err = b.countWorkDir(ctx); err != nil {
		return nil, err
	}
	_, digest, _ := strings.Cut(w.Image, "@")
	runtime := cmp.Or(o.Spec.Runtime, client.RuntimeNative) // only one of them keeps owners
	b.cache, err = openCache(ctx, api, w.Owner, digest, base.Architecture, o.From, o.Spec.Env, runtime)
	return b, err
}

func newName() string { return "build-" + strings.ToLower(rand.Text()[:12]) }

// Close deletes the build's workspace, even if ctx has ended.
func (b *Builder) Close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()
	_ = b.api.DeleteWorkspace(ctx, b.name) // otherwise its deadline does
}

// launch starts the workspace from a save or from its own files.
func (b *Builder) launch(ctx context.Context, from, ids string) (*client.Workspace, error) {
	spec := b.spec
	spec.User = ids
	req := client.WorkspaceRequest{Name: b.name, Spec: &spec, From: from}
	req.TTL = new(client.Duration(abandonedAfter))
	req.OnDeadline = "delete"
	if _, err := b.api.CreateWorkspace(ctx, req); err != nil {
		return nil, err
	}
	for reported := ""; ; {
		limited, cancel := context.WithTimeout(ctx, reportInterval)
		w, err := b.api.WaitWorkspace(limited, b.name)
		slow := limited.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil {
			b.runningAs = ids
			return w, nil
		}
		if !slow {
			return nil, err
		}
		if w, err := b.api.Workspace(ctx, b.name); err == nil && w.Waiting != "" && w.Waiting != reported {
			reported = w.Waiting
			fmt.Fprintln(b.log, "waiting:", reported)
		}
	}
}

// resume has the workspace run as a user, with the files of all steps so far.
func (b *Builder) resume(ctx context.Context, ids string) error {
	from := cmp.Or(b.skipTo, b.name)
	switch {
	case b.skipTo != "":
		if err := b.api.DeleteWorkspace(ctx, b.name); err != nil {
			return err
		}
		b.name = newName()
		b.skipTo = ""
	case b.runningAs == ids:
		return nil
	case b.runningAs != "":
		if err := b.stop(ctx); err != nil {
			return err
		}
	}
	_, err := b.launch(ctx, from, ids)
	return err
}

func (b *Builder) stop(ctx context.Context) error {
	b.runningAs = ""
	_, err := b.api.StopWorkspace(ctx, b.name)
	return err
}

// step calls change, with the workspace running as root, unless an earlier build did
// the same. inputs must hold all that the result depends on, apart from earlier steps.
func (b *Builder) step(ctx context.Context, change func() error, inputs ...any) error {
	if digest := b.cache.advance(inputs); digest != "" && !b.NoCache {
		b.skipTo = digest
		fmt.Fprintln(b.log, "CACHED")
		return nil
	}
	b.NoCache = true // what later steps have cached came from other files
	if err := b.resume(ctx, rootIDs); err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	if n, err := b.countWorkDir(ctx); err != nil {
		return err
	} else if n > b.inWorkDir {
		return fmt.Errorf("an image cannot hold files in %s: use another directory", workDir)
	}
	if err := b.stop(ctx); err != nil {
		return err
	}
	if err := b.cache.store(ctx, b.name); err != nil {
		fmt.Fprintln(b.log, "the step was not cached:", err)
	}
	return ctx.Err()
}

func (b *Builder) countWorkDir(ctx context.Context) (int, error) {
	list, err := b.api.ListWorkspaceFiles(ctx, b.name, workDir, 1)
	if err != nil {
		return 0, err
	}
	return len(list.Entries), nil
}

// LookupEnv returns a variable of Config.
func (b *Builder) LookupEnv(name string) (value string, set bool) {
	for _, entry := range slices.Backward(b.Config.Env) {
		if value, set = strings.CutPrefix(entry, name+"="); set {
			return value, true
		}
	}
	return "", false
}

// Setenv sets a variable of Config.
func (b *Builder) Setenv(name, value string) {
	others := slices.DeleteFunc(b.Config.Env, func(entry string) bool { return strings.HasPrefix(entry, name+"=") })
	b.Config.Env = append(others, name+"="+value)
}

// absolute resolves a path against the working directory.
func (b *Builder) absolute(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join("/", b.Config.WorkingDir, name)
}

// Chdir changes the working directory, and creates it if it is missing.
func (b *Builder) Chdir(ctx context.Context, dir string) error {
	dir = b.absolute(dir)
	b.Config.WorkingDir = dir
	return b.step(ctx, func() error {
		_, err := b.api.MakeWorkspaceDir(ctx, b.name, dir)
		return err
	}, "mkdir", dir)
}

// Command is a step that runs a program.
type Command struct {
	Args []string
	User string            // USER[:GROUP]; default that of Config
	Env  map[string]string // for this step alone; variables of Config take precedence
}

// Run runs a command in the working directory, and fails unless it exits with 0.
func (b *Builder) Run(ctx context.Context, c Command) error {
	c.User = cmp.Or(c.User, b.Config.User)
	env := map[string]string{}
	maps.Copy(env, c.Env)
	for _, entry := range b.Config.Env {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	dir := b.absolute(".")
	return b.step(ctx, func() error {
		account, err := b.lookUpUser(ctx, c.User)
		if err != nil {
			return err
		}
		if err := b.resume(ctx, fmt.Sprintf("%d:%d", account.Uid, account.Gid)); err != nil {
			return err
		}
		env["HOME"] = cmp.Or(env["HOME"], account.Home)
		return b.exec(ctx, client.ExecRequest{Command: c.Args, Env: env, WorkDir: dir})
	}, "run", c.Args, c.User, env, dir)
}

func (b *Builder) exec(ctx context.Context, req client.ExecRequest) error {
	r, err := b.api.ExecWorkspace(ctx, b.name, req, &client.ExecStreams{Stdout: b.log, Stderr: b.log})
	if err != nil {
		return err
	}
	message := b.explain(r)
	if r.ExitCode != 0 {
		return errors.New(strings.TrimSuffix(fmt.Sprintf("the command ended with exit code %d: %s", r.ExitCode, message), ": "))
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

// lookUpUser reads the accounts as they are now, since a step may have added one.
func (b *Builder) lookUpUser(ctx context.Context, name string) (*user.ExecUser, error) {
	var files [2]io.Reader
	for i, file := range []string{"/etc/passwd", "/etc/group"} {
		var content []byte
		f, err := b.api.ReadWorkspaceFile(ctx, b.name, file)
		if err == nil {
			content, err = io.ReadAll(io.LimitReader(f, maxAccountBytes))
			f.Close()
		}
		if err != nil && !client.IsNotFound(err) {
			return nil, err
		}
		if bytes.Count(content, []byte("\n"))+bytes.Count(content, []byte(",")) > maxAccounts {
			return nil, fmt.Errorf("%s has more than %d entries", file, maxAccounts)
		}
		files[i] = bytes.NewReader(content)
	}
	return user.GetExecUser(name, &user.ExecUser{Home: "/"}, files[0], files[1])
}

// Commit stores the result under a name, which it takes over from any earlier image.
func (b *Builder) Commit(ctx context.Context, name string) (*client.Image, error) {
	if err := b.resume(ctx, rootIDs); err != nil {
		return nil, err
	}
	if _, err := b.lookUpUser(ctx, b.Config.User); err != nil {
		return nil, fmt.Errorf("the image's user: %w", err)
	}
	return b.api.CommitWorkspaceWith(ctx, b.name, client.ImageCommit{Name: name, Config: &b.Config})
}
