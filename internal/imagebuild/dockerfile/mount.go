package dockerfile

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/imagebuild"
)

type mount struct {
	imagebuild.Mount
	source source // of Files, or nil
}

// planMount returns nil for a mount that the step does without.
func (r *run) planMount(m *instructions.Mount) (_ *mount, err error) {
	switch {
	case m.Type == instructions.MountTypeSSH:
		return nil, errors.New("RUN --mount=type=ssh is not supported: mount a key or a token with type=secret")
	case m.Type == instructions.MountTypeSecret:
		return r.planSecret(m)
	}
	planned := &mount{Mount: imagebuild.Mount{Type: string(m.Type), Target: r.absolute(m.Target), ReadOnly: m.ReadOnly}}
	if err := r.checkTarget(planned.Target); err != nil {
		return nil, err
	}
	if m.Type == instructions.MountTypeCache {
		planned.ID = cmp.Or(m.CacheID, path.Clean(m.Target))
		planned.UID = int(valueOf(m.UID))
		planned.GID = int(valueOf(m.GID))
		planned.Mode = fs.FileMode(valueOf(m.Mode))
	}
	if m.Type == instructions.MountTypeBind || m.Type == instructions.MountTypeCache && m.From != "" {
		planned.source, err = r.planSource(m.From, client.FileSelection{Path: m.Source})
	}
	return planned, err
}

func valueOf(option *uint64) uint64 { return *cmp.Or(option, new(uint64)) }

// checkTarget refuses what the sandbox itself has mounted, or needs.
func (r *run) checkTarget(target string) error {
	taken := target == "/"
	for _, dir := range []string{"/dev", "/proc", "/sys"} {
		taken = taken || blob.Within(target, dir)
	}
	if taken {
		return fmt.Errorf("nothing can be mounted at %s: use another target", target)
	}
	return nil
}

func (r *run) planSecret(m *instructions.Mount) (*mount, error) {
	secret := imagebuild.Mount{Type: imagebuild.MountSecret, ID: secretID(m)}
	secret.UID = int(valueOf(m.UID))
	secret.GID = int(valueOf(m.GID))
	secret.Mode = fs.FileMode(valueOf(m.Mode))
	if (m.UID != nil || m.GID != nil) && !r.grants.HasUsers() {
		r.notice("uid and gid have no effect on the native runtime, whose one user owns every secret: to keep owners, pass --runtime gvisor")
	}
	if m.Env != nil {
		secret.Env = cmp.Or(*m.Env, secret.ID)
	}
	if m.Target != "" {
		secret.Target = r.absolute(m.Target)
	} else if m.Env == nil {
		secret.Target = path.Join("/run/secrets", path.Base(secret.ID))
	}
	given, err := r.grants.ReserveSecret(secret)
	switch {
	case err != nil:
		return nil, err
	case !given && m.Required:
		return nil, fmt.Errorf("the secret %s is required: pass --use-secret %[1]s", secret.ID)
	case !given:
		r.notice("the step runs without the secret %s: to give it, pass --use-secret %[1]s", secret.ID)
		return nil, nil
	case secret.Target != "" && path.Dir(secret.Target) != "/run/secrets":
		err = r.checkTarget(secret.Target)
	}
	return &mount{Mount: secret}, err
}

func secretID(m *instructions.Mount) string { return cmp.Or(m.Source, m.CacheID, path.Base(m.Target)) }

// reserveSecrets keeps the secrets that a skipped stage mounts from the steps of the others.
func reserveSecrets(skipped *stage, b *imagebuild.Builder) {
	for _, command := range skipped.Commands {
		c, isRun := command.(*instructions.RunCommand)
		if !isRun {
			continue
		}
		// The parser reads a mount's options only now. The stage's variables are unknown, so a
		// name that depends on them could be any.
		if c.Expand(func(word string) (string, error) { return word, nil }) != nil {
			b.ReserveAllSecrets()
			return
		}
		for _, m := range instructions.GetMounts(c) {
			switch id := secretID(m); {
			case m.Type != instructions.MountTypeSecret:
			case strings.ContainsAny(id, `$'"\`):
				b.ReserveAllSecrets()
			default:
				_, _ = b.ReserveSecret(imagebuild.Mount{ID: id}) // only a target or a variable can be refused
			}
		}
	}
}
