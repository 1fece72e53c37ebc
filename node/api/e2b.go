package api

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/e2b"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/workspace"
	"holdfast/sandbox"
)

// e2bBodyIdle outlasts the pauses between the keep-alives of an SDK's input stream.
const e2bBodyIdle = 2 * time.Minute

func init() {
	addRoutes(func(s *server) {
		for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodPut, http.MethodDelete} {
			register(s, operation{
				id: "e2b-" + strings.ToLower(method), access: forSignedIn, method: method, path: e2b.Prefix + "/{path...}", tag: "workspaces",
				summary:     "The API of E2B's SDKs",
				description: "Each request is translated into calls of the workspace routes, which are authorized, rate-limited and audited as usual.",
				long:        true, rawQuery: true, repeated: []string{"state"}, rate: pipeline.RateNone, produces: jsonType, problems: []string{client.CodeNotFound},
			}, s.serveE2B)
		}
	})
}

func isE2B(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, e2b.Prefix+"/") }

// takeE2B makes the credential of an E2B SDK that of the request.
func (s *server) takeE2B(c *call) *problem {
	if e2b.IsSignedURL(c.r) {
		u := *c.r.URL
		u.Path, u.RawPath = e2b.Prefix+"/files", ""
		c.r.URL = &u
		c.w.Header().Set("Access-Control-Allow-Origin", "*") // the URL is the whole credential, and is meant for browsers
	}
	if _, served := s.operations["e2b-get"]; !served || !isE2B(c.r) {
		return nil
	}
	cred, err := e2b.Feature.Of(s.host).Identify(c.r)
	if err != nil { // counted and audited like any failure
		c.Authorization = []string{"Bearer invalid"}
		if _, refused := s.pipe.Authenticate(c.r.Context(), c.Credential); asProblem(refused).Status == http.StatusTooManyRequests {
			err = refused
		}
		return asProblem(err)
	}
	if cred.Token != "" || cred.Sandbox != "" {
		c.Authorization = []string{"Bearer " + cred.Token}
	}
	if cred.Namespace != "" {
		c.Requested = cred.Namespace
	}
	return nil
}

// refuseE2B writes a refusal in E2B's form if one of its SDKs is asking.
func (c *call) refuseE2B(p *problem) bool {
	if !isE2B(c.r) || !e2b.FromSDK(c.r) {
		return false
	}
	p.setHeaders(c.w.Header())
	e2b.WriteError(c.w, p.Status, p.Error())
	return true
}

type e2bInput struct {
	Path string `path:"path"`
}

func (s *server) serveE2B(ctx context.Context, c *call, _ *e2bInput) (_ *written, err error) {
	svc := e2b.Feature.Of(s.host)
	req := e2b.Request{
		Caller: c.Caller, Domain: strings.TrimSuffix(previewDomain.Get(s.host.State), ":443"), MaxShare: previewMaxShare.Get(s.host.State),
		Defaults: s.addSandboxDefaults,
		Template: func(ctx context.Context, name string, customize func(*client.WorkspaceRequest) error) (client.WorkspaceRequest, bool, error) {
			return s.useTemplate(ctx, c.Caller, name, customize)
		},
	}
	if !e2b.Enabled.Get(s.host.State) {
		err = newProblem(client.CodeForbidden, "the E2B API is turned off: an admin can run 'holdfast settings set e2b.enabled true'")
	} else if req.Credential, err = svc.Identify(c.r); err == nil {
		req.API, err = s.clientFor(c.Caller, false)
	}
	if err != nil {
		c.refuse(asProblem(err))
		return nil, nil
	}
	r := c.r.WithContext(ctx)
	r.Body = io.NopCloser(pausingBody{&idleReader{c: c, idle: e2bBodyIdle, now: s.cfg.Now}})
	svc.Serve(streamable{flushable{c.w}}, r, req)
	return nil, nil
}

// addSandboxDefaults gives a sandbox what programs for E2B expect, as far as the nodes can.
func (s *server) addSandboxDefaults(req *client.WorkspaceRequest) {
	if s.host.State.RequireLevel(4, "").Code != fsm.OK {
		return
	}
	req.Spec.KeepTmp = true
	// A save keeps the kind of root that it was made with.
	fresh := req.Spec.Image == "" && req.From == "" && req.FromSave == ""
	if fresh && workspace.AnyNodeSuits(s.host.State, &fsm.Shape{Abilities: []string{sandbox.AbilityWritable}}) {
		req.Spec.Writable = true
	}
}

// pausingBody has a deadline only during a read. One that stayed would end a long response.
type pausingBody struct{ *idleReader }

func (b pausingBody) Read(p []byte) (int, error) {
	defer b.done()
	return b.idleReader.Read(p)
}

// streamable is an http.Flusher, which Connect requires.
type streamable struct{ flushable }

func (w streamable) Flush() { _ = w.FlushError() } // the next write fails too
