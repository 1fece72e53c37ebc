package taskspec

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/security/identity"
	secretstore "holdfast/node/internal/security/secrets"
	"holdfast/node/internal/storage/images"
	"holdfast/sandbox"
)

// defaultWritableBytes holds a compiler or a few large Python packages.
const defaultWritableBytes = 2 << 30

const MaxUserBytes = 129 // two names of 64 bytes

var UserAndGroup = lazyregexp.New(`^[\w.][\w.$-]*(:[\w.][\w.$-]*)?$`)

func convertImage(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	if t.Image == "" {
		if t.ImageSecret != "" || t.NoEntrypoint {
			f.Add("image", "is required with image_secret and no_entrypoint")
		}
		if t.User != "" {
			f.Add("image", "is required with user: on the node's own programs every task runs as user 1000")
		}
		if t.Writable {
			spec.Writable = true
			spec.NodePrograms = true
			spec.DiskBytes = cmp.Or(t.DiskBytes, defaultWritableBytes)
		}
		return
	}
	image, err := images.Parse(t.Image)
	switch image.Secret = t.ImageSecret; {
	case err != nil:
		f.Add("image", "%s", err)
	case image.Secret != "" && !IsSecretName(image.Secret):
		f.Add("image_secret", "the secret's name "+SecretNameRule)
	case strings.HasPrefix(image.Secret, secretstore.SystemPrefix):
		f.Add("image_secret", "names starting with %q are reserved for the cluster", secretstore.SystemPrefix)
	}
	if t.User != "" && !isWritable(t) {
		f.Add("user", "needs writable: on a read-only image every task runs as user 1000")
	} else if t.User != "" && (len(t.User) > MaxUserBytes || !UserAndGroup.MatchString(t.User)) {
		f.Add("user", "must be USER or USER:GROUP, each a name or a number")
	}
	spec.Image, spec.NoEntrypoint, spec.Writable, spec.User = &image, t.NoEntrypoint, isWritable(t), t.User
	if spec.Writable {
		spec.DiskBytes = cmp.Or(t.DiskBytes, defaultWritableBytes)
	}
}

// locateImage finds an image's source, for the policy to judge before it is contacted.
func (s *Admitter) locateImage(c *pipeline.Caller, spec *fsm.Spec, prefix string) *problem.Error {
	image, principal := spec.Image, c.Principal
	if image == nil || image.Resolved || image.Blob != "" {
		return nil
	}
	if !s.Host.Has(images.Feature) {
		return problem.InvalidAt(prefix+"image", "this server does not support images")
	}
	byTag := image.Digest == ""
	owner, err := images.Feature.Of(s.Host).Locate(context.Background(), fsm.NamespaceName(spec.Shape.Namespace), principal, image)
	if err != nil {
		return problem.From(err)
	}
	if !byTag || owner == "" || owner == principal {
		return nil
	}
	// Otherwise a submitter could gain an admin's grants by importing a well-known name.
	if len(spec.Mounts)+len(spec.Shape.Volumes)+len(spec.AllowHosts)+len(spec.Services)+len(spec.Credentials)+len(spec.Secrets) > 0 {
		return problem.InvalidAt(prefix+"image", "was imported by %s: to trust it with host paths, volumes, network access or inline secrets, name it as %s@%s", owner, image.Name, image.Digest)
	}
	return s.refuseStandIn(c, spec, owner, prefix)
}

// refuseStandIn refuses another submitter's imported image if the caller may have meant the registry's.
func (s *Admitter) refuseStandIn(c *pipeline.Caller, spec *fsm.Spec, owner, prefix string) *problem.Error {
	imported, namespace := spec.Image, fsm.NamespaceName(spec.Shape.Namespace)
	if importer, _ := identity.Owner(s.Host.Pipeline, owner, namespace); importer.PolicyRole() >= fsm.RoleOperator {
		return nil
	}
	registry, _, _ := strings.Cut(imported.Name, "/")
	pull := &fsm.Spec{Shape: fsm.Shape{Namespace: spec.Shape.Namespace}, Network: spec.Network, Runtime: spec.Runtime}
	pull.Image = &fsm.Image{Name: imported.Name, Registry: registry, Secret: imported.Secret}
	s.offerCredentialHelper(c, pull)
	if len(s.Grants.Check(c.Principal, c.PolicyRole(), pull)) > 0 { // for this caller there is no such registry
		return nil
	}
	served, err := images.Feature.Of(s.Host).Served(context.Background(), c.Principal, namespace, pull.Image)
	switch {
	case err != nil:
		return problem.New(client.CodeRegistryFailed, "image %s was imported by %s, and its registry did not say whether it has that name too: %.500v; "+
			"try again later, or name the imported one as %[1]s@%[4]s", imported.Name, owner, err, imported.Digest)
	case served != "" && served != imported.Digest:
		return problem.InvalidAt(prefix+"image", "was imported by %s, but %s serves that name too: choose %s@%s for the registry's image, or %[3]s@%[5]s for the imported one",
			owner, registry, imported.Name, served, imported.Digest)
	}
	return nil
}

// offerCredentialHelper has an image without a secret pulled with its registry's credential
// helper, if the policy lets the caller use that. Others pull anonymously.
func (s *Admitter) offerCredentialHelper(c *pipeline.Caller, spec *fsm.Spec) {
	image := spec.Image
	if image == nil || image.Resolved || image.Secret != "" || !images.Feature.Of(s.Host).HasHelper(image.Registry) {
		return
	}
	login := &fsm.Spec{Shape: fsm.Shape{Namespace: spec.Shape.Namespace}, Network: spec.Network, Runtime: spec.Runtime}
	login.Image = &fsm.Image{Registry: image.Registry, Helper: true}
	image.Helper = len(s.Grants.Check(c.Principal, c.PolicyRole(), login)) == 0
}

// helperAdvice is for an image that could not be read.
func (s *Admitter) helperAdvice(image *fsm.Image) string {
	if image.Helper || image.Secret != "" || !images.Feature.Of(s.Host).HasHelper(image.Registry) {
		return ""
	}
	return `; to use the servers' credential helper instead, an admin can permit Action::"login" on this registry`
}

func admitImage(s *Admitter, principal string, spec *fsm.Spec, prefix string) *problem.Error {
	if spec.NodePrograms && !slices.Contains(spec.Shape.Abilities, sandbox.AbilityWritable) {
		spec.Shape.Abilities = slices.Sorted(slices.Values(append(slices.Clone(spec.Shape.Abilities), sandbox.AbilityWritable)))
	}
	image := spec.Image
	if image == nil || image.Resolved {
		return nil
	}
	found, err := images.Feature.Of(s.Host).Resolve(context.Background(), principal, fsm.NamespaceName(spec.Shape.Namespace), image)
	switch e, ours := errors.AsType[*pipeline.Error](err); {
	case ours && e.Code == client.CodeInvalid && image.Helper && !images.Feature.Of(s.Host).HelperHasLogin(image.Registry):
		return problem.New(client.CodeRegistryFailed, "image %s: the credential helper for %s gave no login (the servers' logs say why), and without one: %s", image.Name, image.Registry, e.Detail)
	case ours && e.Code == client.CodeInvalid:
		return problem.InvalidAt(prefix+"image", "%s: %s%s", image.Name, e.Detail, s.helperAdvice(image))
	case err != nil && image.Blob != "":
		return problem.From(err)
	case err != nil:
		return problem.New(client.CodeRegistryFailed, "image %s: %.500v; try again later, or use 'holdfast image import'", image.Name, err)
	case len(spec.Command) == 0 && !found.HasCommand:
		return problem.InvalidAt(prefix+"command", "is required, because %s has no default command", image.Name)
	}
	abilities := slices.Clone(spec.Shape.Abilities)
	if len(found.Architectures) == 1 {
		abilities = append(abilities, images.Ability(found.Architectures[0]))
	}
	if spec.Writable {
		abilities = append(abilities, sandbox.AbilityWritable)
	}
	slices.Sort(abilities)
	spec.Shape.Abilities = slices.Compact(abilities)
	image.Resolved = true
	return nil
}

func showImage(spec *fsm.Spec, t *client.TaskSpec) {
	t.Writable = spec.Writable
	if image := spec.Image; image != nil {
		t.Image, t.ImageSecret, t.NoEntrypoint = image.Name+"@"+image.Digest, image.Secret, spec.NoEntrypoint
		t.User = spec.User
		t.Command = append([]string{}, t.Command...) // never null
	}
}
