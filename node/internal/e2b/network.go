package e2b

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/node/internal/outbound"
)

const allTraffic = "0.0.0.0/0"

// egressRules are the part of a sandbox's network that can change.
type egressRules struct {
	AllowOut, DenyOut []string
	Rules             headerRules
	EgressProxy       map[string]any
}

func (r egressRules) check() error {
	switch {
	case len(r.EgressProxy) > 0:
		return unsupported("network.egressProxy", "an admin can set sandbox.egress_proxy on the nodes")
	case slices.ContainsFunc(r.DenyOut, func(s string) bool { return s != allTraffic }):
		return unsupported("denying single hosts", "name the hosts to allow in network.allowOut")
	}
	return nil
}

// deniesRest reports whether a request wants nothing open but AllowOut.
func (r egressRules) deniesRest(internet *bool) bool {
	return internet != nil && !*internet || len(r.DenyOut) > 0
}

// hosts returns AllowOut as patterns. Other ranges stay as they are, and the API refuses them.
func (r egressRules) hosts() []string {
	hosts := slices.Clone(r.AllowOut)
	for i, text := range hosts {
		if prefix, err := netip.ParsePrefix(text); text == allTraffic {
			hosts[i] = outbound.AnyHost
		} else if err == nil && prefix.IsSingleIP() {
			hosts[i] = prefix.Addr().String()
		}
	}
	return hosts
}

// updateNetwork gives a sandbox the hosts that it would get if it were created with the request.
func (c *call) updateNetwork(ctx context.Context) (any, error) {
	var req struct {
		egressRules
		Internet *bool `json:"allow_internet_access"`
	}
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	if err := req.check(); err != nil {
		return nil, err
	}
	w, err := c.find(ctx)
	if err != nil {
		return nil, err
	}
	hosts := req.hosts()
	if req.deniesRest(req.Internet) {
		err = c.requireNoOtherCredential(ctx, w.Name, hosts)
	} else if req.AllowOut == nil {
		hosts, err = c.templateHosts(ctx, w)
	}
	if err != nil {
		return nil, err
	}
	headers, err := req.Rules.headers()
	if err != nil {
		return nil, err
	}
	return nil, c.changeNetwork(ctx, w, hosts, headers)
}

func (c *call) templateHosts(ctx context.Context, w *client.Workspace) ([]string, error) {
	template, _, err := c.Template(ctx, templateID(labelsOf(w)[labelTemplate]), nil)
	if client.IsNotFound(err) {
		return nil, refuse(http.StatusConflict, "the sandbox's template is gone, so its hosts are unknown: name them in allowOut")
	}
	if err != nil {
		return nil, err
	}
	return template.Spec.AllowHosts, nil
}

// requireNoOtherCredential refuses to report a host as closed that a credential keeps open.
func (c *call) requireNoOtherCredential(ctx context.Context, workspace string, allowed []string) error {
	current, err := c.API.WorkspaceHosts(ctx, workspace)
	if err != nil {
		return err
	}
	for _, host := range current.CredentialHosts {
		if !slices.Contains(allowed, host) && !slices.Contains(allowed, strings.TrimSuffix(host, ":443")) {
			return refuse(http.StatusConflict, "a credential of the sandbox keeps "+host+" open: add it to allowOut, or use a template without the credential")
		}
	}
	return nil
}
