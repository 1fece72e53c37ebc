package previewapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/hashicorp/go-hclog"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/adapters/e2b"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/api/internal/workspaceapi"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/workspace/manager"
)

// What a workspace serves is untrusted. Each of its ports is an origin of its own, on
// which no route of the API exists and no credential of the cluster is passed on.

const (
	previewLinkPath = "/.holdfast/preview"
	ownCookiePrefix = "__Host-holdfast-" // a sibling subdomain cannot set such a cookie
	previewCookie   = ownCookiePrefix + "preview"

	// maxPreviewHeaderBytes is below the 16 KiB that proxies commonly accept. One that gets
	// more takes the server for broken, and stops sending it anybody's requests.
	maxPreviewHeaderBytes = 15 << 10
)

var (
	previewLabelPattern = lazyregexp.New(`^([1-9][0-9]{0,4})-[a-z2-7]{20}$`)
	apiTokenPattern     = lazyregexp.New(`^hf_\w{10}_\w{52}$`)
)

// previewProxy is a server's pool of connections to workspaces' ports.
type previewProxy struct {
	ports    *portPool
	requests *core.Slots // apart from the API's, since anybody may hold a shared link
	op       *core.Route
	waiting  waitingRooms
}

// visit is a request to a preview's origin.
type visit struct {
	*core.Call
	framing string // see previewFraming
	sandbox string // its ID, if the host name is one of E2B's
}

func newPreviewProxy(s *core.Server) *previewProxy {
	return &previewProxy{
		requests: core.NewSlots("preview requests", s.Limits.LongInFlight),
		op:       s.NewRoute(core.Operation{ID: "preview", Session: sessions.KindStream}),
		waiting:  waitingRooms{rooms: map[string]*waitingRoom{}},
		ports:    newPortPool(),
	}
}

// previewLabel returns what precedes the preview domain in a request's host name.
func (s *Routes) previewLabel(r *http.Request) (label string, ok bool) {
	domain, _, _ := strings.Cut(previewDomain.Get(s.state), ":")
	if domain == "" {
		return "", false
	}
	host, _, _ := strings.Cut(strings.ToLower(r.Host), ":")
	return strings.CutSuffix(strings.TrimSuffix(host, "."), "."+domain)
}

// servePreview reports whether the request was for a preview, which it has then served.
func (s *Routes) servePreview(c *core.Call) bool {
	if len(c.R.Host) < len("1-12345678901234567890.x") || c.R.Host[0] > '9' {
		return false // most requests
	}
	label, _, _ := strings.Cut(strings.ToLower(c.R.Host), ".")
	match := previewLabelPattern().FindStringSubmatch(label)
	if match == nil {
		return false
	}
	c.Op = s.previews.op
	port, _ := strconv.Atoi(match[1])
	s.serveVisit(&visit{Call: c}, label, port)
	return true
}

func (s *Routes) serveVisit(c *visit, label string, port int) {
	// An origin that served a workspace never serves the API, even after the domain
	// has changed: the workspace's service worker may still control it.
	if under, ok := s.previewLabel(c.R); !ok || under != label {
		previewError(c, http.StatusNotFound, "previews are not served under this domain")
		return
	}
	c.framing = s.previewFraming()
	token, isLink := c.R.Header.Get(client.PreviewTokenHeader), c.R.URL.Path == previewLinkPath
	if cookie, err := c.R.Cookie(previewCookie); isLink {
		token = c.R.URL.Query().Get("token")
	} else if err == nil && token == "" {
		if token = cookie.Value; fromAnotherOrigin(c.R) && !c.isEmbedded() {
			previewError(c, http.StatusForbidden, "other pages can link to a preview, but not load or call it: for an iframe, see the setting previews.embed_origins")
			return
		}
	}
	pass, err := openPreviewPass(s.state, label, token)
	if err != nil || pass.Ticket && !isLink {
		previewError(c, http.StatusUnauthorized, fmt.Sprintf("this preview is private. Ask its owner for a link or, if it is yours, run: holdfast workspace preview NAME %d", port))
		return
	}
	w, creator, err := s.checkPreviewPass(pass, label, port)
	if err != nil && isLink { // it may be newer than this replica
		if _, behind := s.Barrier(c.R.Context(), core.ReadParams{}); behind == nil {
			w, creator, err = s.checkPreviewPass(pass, label, port)
		}
	}
	switch {
	case err != nil:
		previewError(c, http.StatusUnauthorized, err.Error()+". A new link comes from: holdfast workspace preview")
	case !pass.Shared && creator.Token.Terms != nil && len(creator.Token.Terms.Addresses) > 0 && !pipeline.InRanges(pipeline.Address(c.Source), creator.Token.Terms.Addresses):
		previewError(c, http.StatusForbidden, "the link's creator is not allowed from this address")
	case isLink:
		s.openPreviewLink(c, label, pass)
	default:
		creator.Source, c.Caller = c.Source, creator
		defer c.endWhen(func() error { _, _, err := s.checkPreviewPass(pass, label, port); return err })()
		s.proxyPort(c, w, port)
	}
}

// endWhen ends a request once check fails, or the preview's stream would outlive its link.
func (c *visit) endWhen(check func() error) (stop func()) {
	ctx, cancel := context.WithCancel(c.R.Context())
	c.R = c.R.WithContext(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for tick := time.Tick(pipeline.RecheckInterval); ctx.Err() == nil; {
			select {
			case <-ctx.Done():
			case <-tick:
				if check() != nil {
					cancel()
				}
			}
		}
	})
	return func() { cancel(); watching.Wait() }
}

// fromAnotherOrigin reports whether another page made the request, other than by
// navigating. SameSite does not help: all previews are one site.
func fromAnotherOrigin(r *http.Request) bool {
	switch site, origin := r.Header.Get("Sec-Fetch-Site"), r.Header.Get("Origin"); site {
	case "same-origin", "none":
		return false
	case "": // a WebSocket, or not a browser
		return origin != "" && origin != "https://"+r.Host
	}
	return r.Method != http.MethodGet || r.Header.Get("Sec-Fetch-Dest") != "document"
}

func previewError(c *visit, status int, text string) {
	c.setOwnPreviewHeaders()
	if c.sandbox != "" && !strings.Contains(c.R.Header.Get("Accept"), "text/html") {
		e2b.WritePortError(c.W, status, c.sandbox, text)
		return
	}
	http.Error(c.W, "holdfast: "+text, status)
}

// openPreviewLink moves the pass from the URL to a cookie.
func (s *Routes) openPreviewLink(c *visit, label string, pass previewPass) {
	pass.Ticket = false
	key, err := s.keyring.Active(c.R.Context())
	var token string
	if err == nil {
		token, err = sealPreviewPass(key, label, pass)
	}
	if err != nil {
		previewError(c, http.StatusServiceUnavailable, problem.From(err).Detail)
		return
	}
	cookie := &http.Cookie{
		Name: previewCookie, Value: token, Path: "/", MaxAge: 1 + int(time.Unix(0, pass.ExpiresAt).Sub(s.now()).Seconds()),
		Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode,
	}
	if c.isEmbedded() { // browsers then keep it for the embedding site alone
		cookie.SameSite, cookie.Partitioned = http.SameSiteNoneMode, true
	}
	http.SetCookie(c.W, cookie)
	c.setOwnPreviewHeaders()
	http.Redirect(c.W, c.R, "/", http.StatusSeeOther)
}

// proxyPort passes an authorized request on to a workspace's port.
func (s *Routes) proxyPort(c *visit, w fsm.Workspace, port int) {
	var p *problem.Error
	c.Slot.Leave()
	if c.Slot, p = s.previews.requests.Enter(); p == nil {
		p = cmp.Or(c.Slot.Own(c.Principal, share.Claim{Namespace: w.Namespace}), problem.From(s.pipe.Charge(c.Caller, 1)))
	}
	if p != nil {
		previewError(c, p.Status, "too many preview requests: try again")
		return
	}
	transport := &portTransport{Routes: s, caller: workspaceapi.NewRequest(s.Proposer, c.Call), workspace: w, port: port}
	public, local := "https://"+c.R.Host, e2b.RequestHost(s.workspaces.Record(w).State.Labels, port)
	proxy := httputil.ReverseProxy{
		Transport: transport, FlushInterval: -1,
		ErrorLog: s.log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.Host = "http", local
			r.Out.URL.RawQuery = r.In.URL.RawQuery
			r.SetXForwarded()
			r.Out.Header.Set("X-Forwarded-For", pipeline.Address(c.Source).String())
			if r.Out.Header.Get("Origin") == public {
				r.Out.Header.Set("Origin", "http://"+local)
				r.Out.Header.Set("X-Forwarded-Host", local) // Next.js refuses a form unless the two agree
			}
			dropOwnCredentials(r.Out.Header)
			s.e2b.DropCredentials(r.Out.Header, isOwnCredential)
		},
		ModifyResponse: func(r *http.Response) error {
			confineResponse(r.Header, public, port)
			if c.framing != "" {
				r.Header.Add("Content-Security-Policy", c.framing)
			}
			if size := headerBytes(r.Header); size > maxPreviewHeaderBytes {
				return pipeline.Errorf(client.CodeTooLarge, "the server on port %d in the workspace sent %d bytes of headers, and a preview allows %d: set fewer or smaller cookies", port, size, maxPreviewHeaderBytes)
			}
			if r.StatusCode == http.StatusSwitchingProtocols {
				c.W.Status = r.StatusCode // written to the hijacked connection
			}
			return nil
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) {
			if c.W.Status != 0 {
				return
			}
			status, text := explainProxyError(err, port)
			if status == http.StatusServiceUnavailable {
				c.W.Header().Set("Retry-After", "1")
			}
			previewError(c, status, text)
		},
	}
	proxy.ServeHTTP(previewWriter{c.W}, c.R)
	if transport.body != nil && transport.body.broken { // ReverseProxy does this only under net/http's server
		panic(http.ErrAbortHandler)
	}
}

// explainProxyError is for visitors, who may be anybody with a shared link.
func explainProxyError(err error, port int) (status int, text string) {
	refusal, refused := errors.AsType[*pipeline.Error](err)
	_, isProblem := errors.AsType[*problem.Error](err)
	_, wakeFailed := errors.AsType[*wakeError](err)
	switch {
	case errors.Is(err, errCutOff):
		return http.StatusBadGateway, err.Error()
	case errors.Is(err, errTooManyWaiting), errors.Is(err, errPortBusy):
		return http.StatusServiceUnavailable, err.Error() + ": try again"
	case errors.Is(err, manager.ErrTaskEnded):
		return http.StatusBadGateway, "the workspace is not running: its owner must run holdfast workspace start, and start the server if that has ended"
	case wakeFailed:
		return http.StatusServiceUnavailable, "the workspace could not be started: try again, or ask its owner to run holdfast workspace start"
	case refused && refusal.Code == client.CodeOverloaded:
		return http.StatusServiceUnavailable, refusal.Detail
	case refused:
		return http.StatusBadGateway, refusal.Detail
	case isProblem || errors.Is(err, sessions.ErrNotReady):
		return http.StatusServiceUnavailable, "the workspace is not running yet: try again"
	}
	return http.StatusBadGateway, fmt.Sprintf("the server on port %d in the workspace did not send a valid HTTP response", port)
}

// dropOwnCredentials leaves the application's own cookies and Authorization alone.
func dropOwnCredentials(h http.Header) {
	h.Del(client.PreviewTokenHeader)
	if slices.ContainsFunc(h["Authorization"], isOwnCredential) {
		h.Del("Authorization")
	}
	cookies := slices.DeleteFunc(strings.Split(strings.Join(h["Cookie"], "; "), ";"), isOwnCookie)
	if rest := strings.TrimSpace(strings.Join(cookies, ";")); rest != "" {
		h.Set("Cookie", rest)
	} else {
		h.Del("Cookie")
	}
}

// isOwnCredential recognizes an API token or a session's access token, valid or not.
func isOwnCredential(authorization string) bool {
	_, token, _ := strings.Cut(authorization, " ")
	var claims jwt.RegisteredClaims
	_, _, _ = jwt.NewParser().ParseUnverified(strings.TrimSpace(token), &claims) // anything else has no issuer
	return apiTokenPattern.MatchString(strings.TrimSpace(token)) || strings.HasPrefix(claims.Issuer, "urn:holdfast:")
}

func isOwnCookie(text string) bool {
	return strings.HasPrefix(strings.TrimSpace(text), ownCookiePrefix)
}

// confineResponse keeps a response's effects within its own origin.
func confineResponse(h http.Header, public string, port int) {
	h["Set-Cookie"] = slices.DeleteFunc(h["Set-Cookie"], isOwnCookie)
	for i, cookie := range h["Set-Cookie"] {
		parts := strings.Split(cookie, ";")
		attributes := slices.DeleteFunc(parts[1:], func(a string) bool { return strings.HasPrefix(strings.ToLower(strings.TrimSpace(a)), "domain") })
		h["Set-Cookie"][i] = strings.Join(parts[:1+len(attributes)], ";")
	}
	h.Del("Clear-Site-Data") // it reaches the cookies of the whole site
	h.Del("Alt-Svc")
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, "X-Accel-") }) // commands to nginx
	h.Add("Cache-Control", "private")
	h.Set("X-Robots-Tag", "noindex")
	if to, err := url.Parse(h.Get("Location")); err == nil && to.Port() == strconv.Itoa(port) && slices.Contains([]string{"localhost", "127.0.0.1", "0.0.0.0"}, to.Hostname()) {
		to.Scheme, to.Host = "", ""
		h.Set("Location", public+to.String())
	}
}

// headerBytes returns the size of headers as HTTP/1.1 sends them.
func headerBytes(h http.Header) (size int) {
	for name, values := range h {
		for _, value := range values {
			size += len(name) + len(": \r\n") + len(value)
		}
	}
	return size
}

// previewWriter adapts a response to httputil.ReverseProxy.
type previewWriter struct{ *core.Response }

// WriteHeader drops interim responses, which would count as the final one.
func (w previewWriter) WriteHeader(status int) {
	if status >= http.StatusOK {
		w.Response.WriteHeader(status)
	}
}

// FlushError is for http.ResponseController.
func (w previewWriter) FlushError() error { return w.Flush() }
