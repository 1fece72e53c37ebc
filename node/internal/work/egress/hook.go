package egress

import (
	"context"
	"slices"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/outbound"
	"holdfast/sandbox"
)

var (
	maxConnections = settings.Define("egress.max_connections", "Connections that one attempt may have open through the proxy.", 128, settings.Between(1, 4096))
	maxBytes       = settings.Define("egress.max_bytes", "Bytes that one attempt may send and receive in total.", int64(16<<30), settings.Between[int64](1, 1<<50))
)

// terms are what a server tells an attempt's proxy.
type terms struct {
	Connections int   `cbor:"1,keyasint"`
	Bytes       int64 `cbor:"2,keyasint"`

	// These are set only if a workspace's hosts or denied addresses differ from its task's.
	Changed bool     `cbor:"3,keyasint,omitempty"`
	Hosts   []string `cbor:"4,keyasint,omitempty"`
	Denied  []string `cbor:"92,keyasint,omitempty"`

	Headers Headers `cbor:"85,keyasint,omitempty"`
}

var fetchTerms = attempt.DefineMethod("egress.limits", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (terms, error) {
	t := terms{Connections: maxConnections.Get(h.State), Bytes: maxBytes.Get(h.State)}
	if !task.Spec.Durable {
		return t, nil
	}
	if err := h.Barrier(ctx); err != nil {
		return t, err
	}
	key := task.Namespace() + "/" + task.Spec.Workspace
	now, known := fsm.CurrentWorkspaceSpec(h.State, key, task.ID)
	same := slices.Equal(now.AllowHosts, task.Spec.AllowHosts) && slices.Equal(now.DenyAddresses, task.Spec.DenyAddresses)
	if known && !same {
		t.Changed, t.Hosts = true, now.AllowHosts
		t.Denied = now.DenyAddresses
	}
	var err error
	if known {
		t.Headers, err = HeadersOf(h.State.View(), key)
	}
	return t, err
})

// hosts returns all that a spec opens under these terms.
func (t terms) hosts(spec *fsm.Spec) (hostList, error) {
	texts := slices.Clone(spec.AllowHosts)
	if t.Changed {
		texts = t.Hosts
	}
	for _, c := range spec.Credentials {
		texts = append(texts, c.Host) // always with its port
	}
	return parseHosts(texts)
}

// denied returns what stays closed to a spec under these terms.
func (t terms) denied(spec *fsm.Spec) (outbound.DenyList, error) {
	if t.Changed {
		return outbound.ParseDenyList(t.Denied)
	}
	return outbound.ParseDenyList(spec.DenyAddresses)
}

// Hook starts an attempt's proxy.
var Hook attempt.Hook = prepare

func prepare(ctx context.Context, a *attempt.Attempt) error {
	if len(a.Spec.AllowHosts)+len(a.Spec.Credentials)+len(a.Spec.Services) == 0 && !a.Spec.Durable {
		return nil
	}
	p := newProxy(a, Feature.Of(a.Host).shares)
	a.Defer(p.close)
	if a.Spec.Durable {
		a.Defer(Feature.Of(a.Host).register(p)) // before the terms are read, or a change could be missed
	}
	t, err := p.fetchTerms(ctx)
	if err != nil {
		return err
	}
	hosts, err := t.hosts(a.Spec)
	if err != nil {
		return &worker.SpecError{Err: err}
	}
	denied, err := t.denied(a.Spec)
	if err != nil {
		return &worker.SpecError{Err: err}
	}
	p.setLimits(t)
	p.grants.replace(hosts, denied)
	a.Traffic = p.meter.totals
	a.Connections = p.activity.connections
	a.Outside = outside{p}
	if err := p.keepNames(); err != nil {
		return err
	}
	a.OnStart(func(sb sandbox.Instance) {
		p.sandbox = sb
		close(p.started)
	})
	a.OnFinish(func(ctx context.Context, exit *worker.Exit) {
		if a.Spec.Durable { // a workspace is stopped, and does not exit
			p.announceCutCalls()
		} else {
			p.drain(ctx, exit)
		}
		p.close()
		exit.Egress = a.Traffic() // a later hook may have added to it
		p.report(ctx, true)
	})
	if len(hosts)+len(t.Headers)+len(a.Spec.Services) == 0 {
		return nil // a workspace gets its gateway with its first host
	}
	if err := p.interceptFor(t.Headers); err != nil {
		return err
	}
	ca, err := p.addCredentials()
	if err != nil {
		return err
	}
	if err := p.trust(slices.Concat(ca, certificatesOnly(p.dialer.ExtraCAs))); err != nil {
		return err
	}
	p.setProxyVariables()
	a.Sandbox.Proxy, a.Sandbox.Gateway = p.listen, p.tryGateway
	p.start()
	return nil
}

// tryGateway leaves a task on a machine without gateways the HTTP proxy, which many programs use.
func (p *proxy) tryGateway(g *sandbox.Gateway, err error) {
	if err == nil {
		p.changing.Lock()
		err = p.useGateway(g)
		p.changing.Unlock()
	}
	if err != nil {
		const problem = "this task has no DNS, and reaches its hosts only through $HTTPS_PROXY"
		p.attempt.Host.Log.Warn(problem, "task", p.attempt.Key.Task, "error", err)
		p.attempt.OnFinish(func(_ context.Context, exit *worker.Exit) {
			if exit.Code != 0 && exit.Message == "" {
				exit.Message = problem + ": " + err.Error()
			}
		})
	}
}
