package imagebuild

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"holdfast/client"
)

const (
	// defaultPath is Docker's, for an image that sets none.
	defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	rootIDs     = "0:0"

	// maxTries is for a step whose workspace is interrupted.
	maxTries = 3
)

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

	api       *client.Client
	log       io.Writer
	spec      client.TaskSpec // without secrets
	abilities []string        // that the caller asked for
	cache     *cache
	secrets   *secrets
	held      *held

	hostsAdvice string

	key       string     // stands for the base and the files
	from      string     // Options.From
	files     string     // the digest of the last step's save, or from
	ranAs     string     // the user of the last step, if that was a command
	workspace *workspace // nil if there is none
}

// Start reads the base image's configuration. The caller must call Close.
func Start(ctx context.Context, api *client.Client, o Options) (*Builder, error) {
	b := &Builder{api: api, log: cmp.Or(o.Log, io.Discard), spec: o.Spec, abilities: o.Spec.Abilities, hostsAdvice: o.HostsAdvice, from: o.From}
	b.secrets = &secrets{common: grants{o.Spec.UseSecrets, o.Spec.Secrets}}
	b.held = &held{}
	b.spec.UseSecrets = nil
	b.spec.Secrets = nil
	b.spec.Writable = true
	b.spec.KeepTmp = true // for later steps
	b.spec.WorkDir = ""
	b.spec.Build = true
	if err := b.openBase(ctx); err != nil {
		b.Close(ctx)
		return nil, err
	}
	return b, nil
}

// StartOther is Start for another base, with the same limits and grants. The default
// architecture is b's.
func (b *Builder) StartOther(ctx context.Context, image, architecture string) (*Builder, error) {
	other := &Builder{NoCache: b.NoCache, api: b.api, log: b.log, spec: b.spec, cache: b.cache, secrets: b.secrets, held: b.held, hostsAdvice: b.hostsAdvice}
	other.abilities = slices.DeleteFunc(slices.Clone(b.abilities), func(ability string) bool { return strings.HasPrefix(ability, "arch_") })
	other.spec.Abilities = append(slices.Clone(other.abilities), "arch_"+cmp.Or(architecture, b.Architecture))
	other.spec.Image = image
	if err := other.openBase(ctx); err != nil {
		other.Close(ctx)
		return nil, err
	}
	return other, nil
}

// openBase creates a workspace, which need not have started to tell of its image.
func (b *Builder) openBase(ctx context.Context) error {
	b.files = b.from
	w, err := b.create(ctx, b.setupFor(rootIDs, nil))
	if err != nil {
		return err
	}
	if w, err = b.awaitNode(ctx, w); err != nil {
		return err
	}
	base, err := b.api.WorkspaceImage(ctx, w.Name)
	if err != nil {
		return err
	}
	b.Architecture = base.Architecture
	b.Config = base.Config
	b.Config.User = cmp.Or(b.spec.User, b.Config.User)
	if _, set := b.LookupEnv("PATH"); !set {
		b.Setenv("PATH", defaultPath)
	}
	// Later starts must find the same files, even if the tag moves.
	b.spec.Image = w.Image
	b.spec.Abilities = append(slices.Clone(b.spec.Abilities), "arch_"+base.Architecture)
	if b.cache == nil {
		if b.cache, err = openCache(ctx, b.api, w.Owner); err != nil {
			return err
		}
	}
	_, digest, _ := strings.Cut(w.Image, "@")
	// The two constants are part of the keys of the steps that clusters have cached.
	b.key = hash(w.Owner, digest, base.Architecture, b.from, b.spec.Env, b.HasUsers(), false, true)
	return b.holdImage(ctx)
}

// HasUsers reports whether the runtime keeps the owners of files.
func (b *Builder) HasUsers() bool { return b.spec.Runtime == client.RuntimeGVisor }

// Fork returns a builder that goes on from the steps so far. It gets b's workspace, and b
// creates another if it needs one. The caller must call Close.
func (b *Builder) Fork() *Builder {
	fork := *b
	fork.Config.Env = slices.Clone(b.Config.Env)
	b.workspace = nil
	return &fork
}

// Adopt makes another builder's steps, configuration and workspace those of b.
func (b *Builder) Adopt(ctx context.Context, other *Builder) {
	b.Close(ctx)
	*b = *other.Fork()
}

// step calls change, with the workspace running, unless an earlier build did the same.
// inputs must hold all that the result depends on, apart from earlier steps.
func (b *Builder) step(ctx context.Context, change func() error, inputs ...any) (err error) {
	key := hash(b.key, inputs)
	digest, err := b.findStep(ctx, key)
	if err != nil {
		return err
	}
	if digest != "" {
		fmt.Fprintln(b.log, "CACHED")
	} else if digest, err = b.perform(ctx, key, change); err != nil {
		return err
	}
	b.held.set(b, CachePrefix+key)
	// With the digest, because the same command may give other files the next time.
	b.key = hash(key, digest)
	b.files = digest
	b.ranAs = ""
	return nil
}

// findStep returns the digest of a cached step, or "" if the step must run.
func (b *Builder) findStep(ctx context.Context, key string) (string, error) {
	if b.NoCache {
		return "", nil
	}
	return b.cache.use(ctx, key)
}

// perform returns the digest of a step's save.
func (b *Builder) perform(ctx context.Context, key string, change func() error) (string, error) {
	for try := 1; ; try++ {
		digest, err := b.performOnce(ctx, key, change)
		if err == nil {
			b.workspace.files = digest
			return digest, nil
		}
		again := try < maxTries && b.interrupted(ctx, err)
		b.Close(ctx) // it has a part of the step
		if !again {
			return "", err
		}
		fmt.Fprintf(b.log, "the step starts again, because its workspace was interrupted: %v\n", err)
	}
}

func (b *Builder) performOnce(ctx context.Context, key string, change func() error) (digest string, err error) {
	if err := b.resume(ctx); err != nil {
		return "", err
	}
	if err := change(); err != nil {
		return "", err
	}
	return b.save(ctx, key, "")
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
	b.Config.Env = slices.Clone(b.Config.Env)
	for i, entry := range slices.Backward(b.Config.Env) {
		if strings.HasPrefix(entry, name+"=") {
			b.Config.Env[i] = name + "=" + value
			return
		}
	}
	b.Config.Env = append(b.Config.Env, name+"="+value)
}

// absolute resolves a path against the working directory.
func (b *Builder) absolute(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join("/", b.Config.WorkingDir, name)
}

// Chdir changes the working directory. What is missing of it is created for the user of Config.
func (b *Builder) Chdir(ctx context.Context, dir string) error {
	dir = b.absolute(dir)
	b.Config.WorkingDir = dir
	return b.step(ctx, func() error {
		owner, err := b.lookUpOwner(ctx, b.Config.User)
		if err != nil {
			return err
		}
		return b.writeEntry(ctx, dir, ifMissing(".", owner, 0o755))
	}, "mkdir", dir, b.Config.User)
}

// Commit stores the result under a name, which it takes over from any earlier image.
func (b *Builder) Commit(ctx context.Context, name string) (*client.Image, error) {
	if err := b.checkUser(ctx); err != nil {
		return nil, fmt.Errorf("the image's user: %w", err)
	}
	config := b.Config
	req := client.ImageCommit{Name: name, Config: &config, KeepTmp: true}
	var err error
	switch {
	case b.files == b.from:
		err = b.resume(ctx)
	default: // the workspace only names the base
		req.From = b.files
		if b.workspace == nil {
			_, err = b.create(ctx, b.setupFor(rootIDs, nil))
		}
	}
	if err != nil {
		return nil, err
	}
	return b.api.CommitWorkspace(ctx, b.workspace.name, req)
}
