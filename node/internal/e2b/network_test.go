package e2b

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"holdfast/client"
)

func TestHostsAfterANetworkUpdate(t *testing.T) {
	const unchanged = "before.test"
	for name, c := range map[string]struct {
		body, credentialHost string
		templateGone         bool
		status, hosts        string
	}{
		"no rules":                {body: `{}`, status: "204", hosts: "template.test"},
		"no rules or template":    {body: `{}`, templateGone: true, status: "409", hosts: unchanged},
		"no internet":             {body: `{"allow_internet_access":false}`, status: "204"},
		"an empty list":           {body: `{"allowOut":[]}`, status: "204"},
		"ranges":                  {body: `{"allowOut":["0.0.0.0/0","192.0.2.1/32","192.0.2.0/24"]}`, status: "204", hosts: "* 192.0.2.1 192.0.2.0/24"},
		"one denied host":         {body: `{"denyOut":["a.test"]}`, status: "501", hosts: unchanged},
		"a credential stays open": {body: `{"denyOut":["0.0.0.0/0"]}`, credentialHost: "api.test:443", status: "409", hosts: unchanged},
		"its host is allowed":     {body: `{"denyOut":["0.0.0.0/0"],"allowOut":["api.test"]}`, credentialHost: "api.test:443", status: "204", hosts: "api.test"},
		"but not its port":        {body: `{"denyOut":["0.0.0.0/0"],"allowOut":["api.test"]}`, credentialHost: "api.test:8443", status: "409", hosts: unchanged},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.request.Template = func(context.Context, string, func(*client.WorkspaceRequest) error) (client.WorkspaceRequest, bool, error) {
				if c.templateGone {
					return client.WorkspaceRequest{}, false, notFound
				}
				return client.WorkspaceRequest{Spec: &client.TaskSpec{AllowHosts: []string{"template.test"}}}, false, nil
			}
			hosts := client.WorkspaceHosts{AllowHosts: []string{unchanged}, CredentialHosts: strings.Fields(c.credentialHost)}
			r.handle("GET /v1/workspaces/box/hosts", func(*http.Request) any { return hosts })
			r.handle("POST /v1/workspaces/box/hosts", func(req *http.Request) any {
				change := bodyOf[client.WorkspaceHostsChange](req)
				if change.Clear {
					hosts.AllowHosts = nil
				}
				hosts.AllowHosts = append(hosts.AllowHosts, change.Add...)
				return hosts
			})
			response := r.control("PUT /sandboxes/box/network", c.body)
			got := strings.Join(hosts.AllowHosts, " ")
			if !strings.HasPrefix(response, c.status) || got != c.hosts {
				t.Errorf("got %s with the hosts %q, want %s with %q", response, got, c.status, c.hosts)
			}
		})
	}
}
