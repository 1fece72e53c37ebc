package imagebuild

import (
	"fmt"
	"path"
	"slices"

	"holdfast/client"
)

const secretsDir = "/run/secrets"

// grants are the secrets of a spec.
type grants struct {
	stored []client.SecretRef
	inline []client.Secret
}

// mounts gives a user the secret files in secretsDir, except where a step has its own mounts.
func (g grants) mounts(uid, gid int, own []Mount) (mounts []Mount) {
	add := func(name string) {
		target := path.Join(secretsDir, name)
		if !slices.ContainsFunc(own, func(m Mount) bool { return m.Target == target }) {
			mounts = append(mounts, Mount{Type: MountSecret, ID: name, Target: target, UID: uid, GID: gid})
		}
	}
	for _, ref := range g.stored {
		if ref.Env == "" {
			add(ref.Name)
		}
	}
	for _, secret := range g.inline {
		add(secret.Name)
	}
	return mounts
}

// secrets are those that the caller gave the build. A Dockerfile can use no others.
type secrets struct {
	common   grants // for every step
	reserved grants // for the steps that mount them
}

func isFileNamed(name string) func(client.SecretRef) bool {
	return func(ref client.SecretRef) bool { return ref.Name == name && ref.Env == "" }
}

func isNamed(name string) func(client.Secret) bool {
	return func(s client.Secret) bool { return s.Name == name }
}

// ReserveSecret keeps a mount's secret from the steps that do not mount it. It reports
// whether the build's spec has that secret as a file.
func (b *Builder) ReserveSecret(m Mount) (given bool, err error) {
	s := b.secrets
	if s == nil {
		return false, nil
	}
	s.common.stored, s.reserved.stored = move(s.common.stored, s.reserved.stored, isFileNamed(m.ID))
	s.common.inline, s.reserved.inline = move(s.common.inline, s.reserved.inline, isNamed(m.ID))
	stored := slices.ContainsFunc(s.reserved.stored, isFileNamed(m.ID))
	inline := slices.ContainsFunc(s.reserved.inline, isNamed(m.ID))
	if inline && m.Env != "" {
		return true, fmt.Errorf("only a stored secret can be a variable: store %s, and pass --use-secret", m.ID)
	}
	return stored || inline, nil
}

// ReserveAllSecrets is ReserveSecret for each secret file of the build's spec.
func (b *Builder) ReserveAllSecrets() {
	if b.secrets == nil {
		return
	}
	for _, m := range b.secrets.common.mounts(0, 0, nil) {
		_, _ = b.ReserveSecret(m) // every secret can have such a mount
	}
}

// move does not change the elements of from.
func move[T any](from, to []T, chosen func(T) bool) (left, grown []T) {
	for _, item := range from {
		if chosen(item) {
			to = append(to, item)
		} else {
			left = append(left, item)
		}
	}
	return left, to
}

// setupFor returns the setup of a sandbox for a user and a step's mounts.
func (b *Builder) setupFor(ids string, mounts []Mount) setup {
	var g grants
	g.stored = append(g.stored, b.secrets.common.stored...)
	g.inline = append(g.inline, b.secrets.common.inline...)
	reserved := b.secrets.reserved
	for _, m := range mounts {
		if m.Type != MountSecret {
			continue
		}
		if i := slices.IndexFunc(reserved.inline, isNamed(m.ID)); i >= 0 && !slices.ContainsFunc(g.inline, isNamed(m.ID)) {
			g.inline = append(g.inline, reserved.inline[i])
		}
		i := slices.IndexFunc(reserved.stored, isFileNamed(m.ID))
		if i < 0 {
			continue
		}
		ref := reserved.stored[i]
		if m.Target != "" && !slices.Contains(g.stored, ref) {
			g.stored = append(g.stored, ref)
		}
		ref.Env = m.Env
		if m.Env != "" && !slices.Contains(g.stored, ref) {
			g.stored = append(g.stored, ref)
		}
	}
	return setup{ids: ids, secrets: g}
}
