package previewapi

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/adapters/e2b"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

// sandboxNotFound is compared by programs for E2B.
const sandboxNotFound = "The sandbox was not found"

var e2bHostPattern = lazyregexp.New(`^([1-9][0-9]{0,4})-(e2b[a-z2-7]{20})$`)

// serveE2BHost handles the names that E2B's SDKs form under the preview domain. It
// directs those of the API to its routes, and reports whether it has served a port.
func (s *Routes) serveE2BHost(c *core.Call) bool {
	if !strings.HasPrefix(c.R.Host, "api.") && (c.R.Host == "" || c.R.Host[0] > '9' || !strings.Contains(strings.ToLower(c.R.Host), "-e2b")) {
		return false // most requests
	}
	label, underDomain := s.previewLabel(c.R)
	if underDomain && (label == "api" || e2b.IsServiceHost(label)) && !isE2B(c.R) && e2b.FromSDK(c.R) {
		u := *c.R.URL
		u.Path, u.RawPath = e2b.Prefix+u.Path, ""
		c.R.URL = &u
		return false
	}
	first, _, _ := strings.Cut(strings.ToLower(c.R.Host), ".")
	match := e2bHostPattern().FindStringSubmatch(first)
	if match == nil {
		return false
	}
	// As with previews, an origin that served a sandbox never serves the API.
	c.Op = s.previews.op
	port, _ := strconv.Atoi(match[1])
	v := &visit{Call: c, sandbox: match[2]}
	switch {
	case !underDomain || label != first || port > 65535 || !e2b.Enabled.Get(s.state):
		previewError(v, http.StatusNotFound, "sandboxes are not served under this domain")
	case e2b.IsServiceHost(label):
		previewError(v, http.StatusUnauthorized, "this needs the sandbox's access token, or a signed URL")
	default:
		s.serveE2BPort(v, match[2], port)
	}
	return true
}

func (s *Routes) serveE2BPort(c *visit, id string, port int) {
	presented := c.R.Clone(c.R.Context())
	presented.URL = new(url.URL) // the application's, like the other headers
	presented.Header = http.Header{e2b.TrafficHeader: c.R.Header[e2b.TrafficHeader]}
	check := func() (fsm.Workspace, *pipeline.Caller, error) { return s.publicSandbox(id) }
	if e2b.FromSDK(presented) {
		check = func() (fsm.Workspace, *pipeline.Caller, error) { return s.privateSandbox(presented, c.Source, id) }
	}
	w, caller, err := check()
	if err != nil {
		p := problem.From(err)
		previewError(c, p.Status, p.Detail)
		return
	}
	c.R.Header.Del(e2b.TrafficHeader)
	caller.Source, c.Caller = c.Source, caller
	defer c.endWhen(func() error { _, _, err := check(); return err })()
	s.proxyPort(c, w, port)
}

// privateSandbox admits the holder of a sandbox's token like that of a private preview.
func (s *Routes) privateSandbox(r *http.Request, source, id string) (w fsm.Workspace, caller *pipeline.Caller, err error) {
	cred, err := s.e2b.Identify(r)
	if err != nil {
		return w, nil, err
	}
	w, exists := fsm.Workspaces.Get(s.state, cred.Namespace+"/"+id)
	if cred.Sandbox != id || !e2b.BelongsTo(id, cred.Namespace) {
		return w, nil, problem.New(client.CodeForbidden, "the token is for another sandbox")
	}
	caller, err = s.pipe.Authenticate(r.Context(), pipeline.Credential{Source: source, Authorization: []string{"Bearer " + cred.Token}, Requested: cred.Namespace})
	if err != nil {
		return w, nil, err
	}
	if !exists || !cred.IsFor(w.CreatedAt) {
		return w, nil, problem.New(client.CodeNotFound, sandboxNotFound).WithStatus(http.StatusBadGateway)
	}
	return w, caller, s.mayPreview(caller, w, false)
}

// publicSandbox admits anybody while the shared pass in the sandbox's labels is good.
func (s *Routes) publicSandbox(id string) (fsm.Workspace, *pipeline.Caller, error) {
	refusal := problem.New(client.CodeNotFound, sandboxNotFound).WithStatus(http.StatusBadGateway)
	for _, n := range append(fsm.Namespaces.List(s.state, ""), fsm.Namespace{Name: fsm.DefaultNamespace}) {
		w, exists := fsm.Workspaces.Get(s.state, n.Name+"/"+id)
		if !exists || !e2b.BelongsTo(id, n.Name) {
			continue
		}
		refusal = problem.New(client.CodeForbidden, "this sandbox is private: send its trafficAccessToken in the header %s, or create it with network.allowPublicTraffic", e2b.TrafficHeader)
		label := s.previewHostLabel(w, e2b.PassPort)
		shown := s.workspaces.Show(&pipeline.Caller{}, w)
		if pass, err := openPreviewPass(s.state, label, e2b.Pass(&shown)); err == nil && pass.Shared && !pass.OnlyLink {
			if w, creator, err := s.checkPreviewPass(pass, label, e2b.PassPort); err == nil {
				return w, creator, nil
			}
		}
	}
	return fsm.Workspace{}, nil, refusal
}
