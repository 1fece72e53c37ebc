package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/outbound"
	secretstore "holdfast/node/internal/secrets"
)

const (
	maxAllowHosts  = fsm.MaxAllowHosts
	maxCredentials = 16
)

func init() {
	addSpecField(specField{convert: convertEgress, admit: admitEgress, show: func(spec *fsm.Spec, t *client.TaskSpec) {
		t.AllowHosts = spec.AllowHosts
		if len(spec.Credentials) > 0 {
			t.Credentials = map[string]string{}
		}
		for _, c := range spec.Credentials {
			t.Credentials[c.Env] = c.Name
		}
	}})
}

func convertEgress(t *client.TaskSpec, spec *fsm.Spec, f *faults) {
	switch {
	case len(t.AllowHosts)+len(t.Credentials) == 0:
		return
	case len(t.AllowHosts) > maxAllowHosts:
		f.add("allow_hosts", "has %d, at most %d", len(t.AllowHosts), maxAllowHosts)
		return
	case len(t.Credentials) > maxCredentials:
		f.add("credentials", "has %d, at most %d", len(t.Credentials), maxCredentials)
		return
	case spec.Network == fsm.NetworkNone:
		f.add("network", "none cannot be combined with allowed hosts or credentials: the proxy listens on loopback")
	case coversSecretsDir(spec):
		f.add("allow_hosts", "the CA bundle in %s conflicts with a mount or the scratch directory", secretsFolder)
	}
	for i, text := range t.AllowHosts {
		p, err := outbound.ParsePattern(text)
		if err != nil {
			f.add(fmt.Sprintf("allow_hosts[%d]", i), "%v", err)
		}
		spec.AllowHosts = append(spec.AllowHosts, p.String())
	}
	for _, env := range slices.Sorted(maps.Keys(t.Credentials)) {
		_, inEnv := t.Env[env]
		switch {
		case !isName(env):
			f.add("credentials", "the variable name %.64q is invalid: want letters, digits and _, not starting with a digit", env)
		case !isSecretName(t.Credentials[env]):
			f.add("credentials."+env, "the secret's name "+secretNameRule)
		case inEnv || slices.ContainsFunc(t.UseSecrets, func(r client.SecretRef) bool { return r.Env == env }):
			f.add("credentials."+env, "the variable %s is set twice", env)
		}
		spec.Credentials = append(spec.Credentials, fsm.Credential{Env: env, Name: t.Credentials[env]})
	}
}

// admitEgress keeps the pattern of every public host from nodes that cannot read it.
func admitEgress(s *server, _ string, spec *fsm.Spec, _ string) *problem {
	if s.host == nil || !slices.ContainsFunc(spec.AllowHosts, isAnyHost) {
		return nil
	}
	return fromResult(s.host.State.RequireLevel(fsm.HostsLevel, "allowing every public host"))
}

func isAnyHost(text string) bool {
	p, _ := outbound.ParsePattern(text)
	return p.Host == outbound.AnyHost
}

// bindCredentials copies each credential's host and fallback into the spec, where
// the policy sees them. Changing the secret later cannot widen the task's access.
func (s *server) bindCredentials(spec *fsm.Spec, prefix string) *problem {
	if len(spec.Credentials) == 0 || spec.Credentials[0].Host != "" {
		return nil // a stored spec is checked as it will run
	}
	if err := s.host.Barrier(context.Background()); err != nil { // has its own timeout
		return asProblem(err)
	}
	f := faults{prefix: prefix}
	spec.Credentials = slices.Clone(spec.Credentials)
	for i, c := range spec.Credentials {
		secret, _ := fsm.Secrets.Get(s.host.State, fsm.SecretKey(spec.Shape.Namespace, c.Name))
		if b := secret.Current().Binding; b != nil {
			spec.Credentials[i].Host, spec.Credentials[i].Fallback = b.Host, b.Fallback
			continue
		}
		f.add("credentials."+c.Env, "namespace %q has no host-bound secret %q: create it with 'holdfast secret set NAME --host HOST'",
			fsm.NamespaceName(spec.Shape.Namespace), c.Name)
	}
	return f.problem()
}

// binding returns the host binding of a new version. What the change omits is
// inherited, so no write makes a bound secret readable.
func (change secretChange) binding(view fsm.View, namespace string, value []byte) (*fsm.HostBinding, error) {
	secret, _ := fsm.Secrets.Get(view, fsm.SecretKey(namespace, change.Name))
	b := *cmp.Or(secret.Current().Binding, &fsm.HostBinding{})
	if change.Host != "" {
		target, err := outbound.ParseTarget(change.Host, 443)
		if err != nil {
			return nil, invalidAt("body.host", "%v", err)
		}
		if b.Host != target.String() {
			b.Host, b.Fallback = target.String(), ""
		}
	}
	b.Fallback, b.DailyLimit = *cmp.Or(change.Fallback, &b.Fallback), *cmp.Or(change.DailyLimit, &b.DailyLimit)
	switch text := string(value); {
	case b == fsm.HostBinding{}:
		return nil, nil
	case b.Host == "":
		return nil, invalidAt("body.host", "is required with a fallback or a daily limit")
	case strings.HasPrefix(change.Name, secretstore.SystemPrefix):
		return nil, invalidAt("body.host", "tasks cannot use %q: the name is reserved for the cluster", change.Name)
	// Hosts echo other bytes in too many encodings to redact.
	case strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) || text != strings.TrimSpace(text):
		return nil, invalidAt("body.value", "secret %s is sent in HTTP headers: want one line of ASCII, without surrounding spaces or a byte order mark", change.Name)
	case change.Fallback != nil && b.Fallback != "":
		if _, ok := secretstore.BoundTo(view, namespace, b.Fallback, b.Host); !ok || b.Fallback == change.Name {
			return nil, invalidAt("body.fallback", "want the name of another secret that is bound to %s", b.Host)
		}
	}
	return &b, nil
}

// nextVersion encrypts a value and gives it its binding.
func (change secretChange) nextVersion(view fsm.View, key fsm.Key, namespace string, value []byte) (fsm.SecretWrite, error) {
	write, err := secretstore.NextVersion(view, key, namespace, change.Name, value)
	if err == nil {
		write.Binding, err = change.binding(view, namespace, value)
	}
	return write, err
}
