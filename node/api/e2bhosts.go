package api

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/client/lazyregexp"
	"holdfast/fsm"
	"holdfast/node/internal/e2b"
	"holdfast/node/internal/pipeline"
)

var e2bHostPattern = lazyregexp.New(`^([1-9][0-9]{0,4})-(e2b[a-z2-7]{20})$`)

// serveE2BHost handles the names that E2B's SDKs form under the preview domain. It
// directs those of the API to its routes, and reports whether it has served a port.
func (s *server) serveE2BHost(c *call) bool {
	if !strings.HasPrefix(c.r.Host, "api.") && (c.r.Host == "" || c.r.Host[0] > '9' || !strings.Contains(strings.ToLower(c.r.Host), "-e2b")) {
		return false // most requests
	}
	if _, served := s.operations["e2b-get"]; !served {
		return false
	}
	label, underDomain := s.previewLabel(c.r)
	if underDomain && (label == "api" || e2b.IsServiceHost(label)) && !isE2B(c.r) && e2b.FromSDK(c.r) {
		u := *c.r.URL
		u.Path, u.RawPath = e2b.Prefix+u.Path, ""
		c.r.URL = &u
		return false
	}
	first, _, _ := strings.Cut(strings.ToLower(c.r.Host), ".")
	match := e2bHostPattern().FindStringSubmatch(first)
	if match == nil {
		return false
	}
	// As with previews, an origin that served a sandbox never serves the API.
	c.op = s.previews.op
	port, _ := strconv.Atoi(match[1])
	switch {
	case !underDomain || label != first || port > 65535 || !e2b.Enabled.Get(s.host.State):
		previewError(c, http.StatusNotFound, "sandboxes are not served under this domain")
	case e2b.IsServiceHost(label):
		previewError(c, http.StatusUnauthorized, "this needs the sandbox's access token, or a signed URL")
	default:
		s.serveE2BPort(c, match[2], port)
	}
	return true
}

func (s *server) serveE2BPort(c *call, id string, port int) {
	presented := c.r.Clone(c.r.Context())
	presented.URL = new(url.URL) // the application's, like the other headers
	presented.Header = http.Header{e2b.TrafficHeader: c.r.Header[e2b.TrafficHeader]}
	check := func() (fsm.Workspace, *pipeline.Caller, error) { return s.publicSandbox(id) }
	if e2b.FromSDK(presented) {
		check = func() (fsm.Workspace, *pipeline.Caller, error) { return s.privateSandbox(presented, c.Source, id) }
	}
	w, caller, err := check()
	if err != nil {
		p := asProblem(err)
		previewError(c, p.Status, p.Detail)
		return
	}
	c.r.Header.Del(e2b.TrafficHeader)
	caller.Source, c.Caller = c.Source, caller
	defer c.endWhen(func() error { _, _, err := check(); return err })()
	s.proxyPort(c, w, port)
}

// privateSandbox admits the holder of a sandbox's token like that of a private preview.
func (s *server) privateSandbox(r *http.Request, source, id string) (w fsm.Workspace, caller *pipeline.Caller, err error) {
	cred, err := e2b.Feature.Of(s.host).Identify(r)
	if err != nil {
		return w, nil, err
	}
	w, exists := fsm.Workspaces.Get(s.host.State, cred.Namespace+"/"+id)
	if cred.Sandbox != id || !e2b.BelongsTo(id, cred.Namespace) {
		return w, nil, newProblem(client.CodeForbidden, "the token is for another sandbox")
	}
	caller, err = s.pipe.Authenticate(r.Context(), pipeline.Credential{Source: source, Authorization: []string{"Bearer " + cred.Token}, Requested: cred.Namespace})
	if err != nil {
		return w, nil, err
	}
	if !exists || !cred.IsFor(w.CreatedAt) {
		return w, nil, newProblem(client.CodeNotFound, "the sandbox was not found").withStatus(http.StatusBadGateway)
	}
	return w, caller, s.mayPreview(caller, w, false)
}

// publicSandbox admits anybody while the shared pass in the sandbox's labels is good.
func (s *server) publicSandbox(id string) (fsm.Workspace, *pipeline.Caller, error) {
	refusal := newProblem(client.CodeNotFound, "the sandbox was not found").withStatus(http.StatusBadGateway)
	for _, n := range append(fsm.Namespaces.List(s.host.State, ""), fsm.Namespace{Name: fsm.DefaultNamespace}) {
		w, exists := fsm.Workspaces.Get(s.host.State, n.Name+"/"+id)
		if !exists || !e2b.BelongsTo(id, n.Name) {
			continue
		}
		refusal = newProblem(client.CodeForbidden, "this sandbox is private: send its trafficAccessToken in the header %s, or create it with network.allowPublicTraffic", e2b.TrafficHeader)
		label := s.previewHostLabel(w, e2b.PassPort)
		shown := s.showWorkspace(&call{Caller: &pipeline.Caller{}}, w)
		if pass, err := openPreviewPass(s.host.State, label, e2b.Pass(&shown)); err == nil && pass.Shared && !pass.OnlyLink {
			if w, creator, err := s.checkPreviewPass(pass, label, e2b.PassPort); err == nil {
				return w, creator, nil
			}
		}
	}
	return fsm.Workspace{}, nil, refusal
}
