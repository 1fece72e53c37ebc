package previewapi

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base32"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/adapters/e2b"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/api/internal/workspaceapi"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/security/keyring"
	"holdfast/node/internal/work/workspace"
)

const (
	previewAction = "preview-port"

	privateLinkLife    = 2 * time.Minute
	privatePreviewLife = 12 * time.Hour
)

var (
	domainPattern = lazyregexp.New(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?(:[1-9][0-9]{0,4})?$`)

	previewDomain = settings.Define("previews.domain", "Domain whose subdomains serve workspaces' ports to browsers, as HOST or HOST:PORT; empty turns previews off.", "",
		func(domain string) error {
			_, port, _ := strings.Cut(domain, ":")
			if n, _ := strconv.Atoi(port); domain != "" && (!domainPattern.MatchString(domain) || len(domain) > 200 || n > 65535) {
				return fmt.Errorf("%.100q is not a domain such as preview.example.net or preview.example.net:7700: use lower case, and no scheme, wildcard or IP address", domain)
			}
			return nil
		})
	previewMaxShare = settings.Define("previews.max_share", "How long a shared preview link may last; 0 allows only private ones.",
		client.Duration(fsm.MaxPreviewLife), settings.DurationBetween(0, fsm.MaxPreviewLife))
)

func (s *Routes) registerLinks(server *core.Server) {
	core.Register(server, workspaceapi.WorkspaceRoute(core.Operation{
		ID: previewAction, Access: workspaceapi.ForOwner, Method: http.MethodPost, Path: "/v1/workspaces/{name}/ports/{port}/preview", Status: http.StatusCreated,
		Mutation: true, Rate: pipeline.RateWorkspace, Body: client.PreviewRequest{}, Problems: []string{client.CodeGrantDenied},
		Summary:     "Create a link to a web server in a workspace",
		Description: "Needs the setting previews.domain. The link works only while its creator could still create it.",
	}), s.createPreview)
	core.Register(server, workspaceapi.WorkspaceRoute(core.Operation{
		ID: "revoke-previews", Access: workspaceapi.ForOwnerOrOperator, Method: http.MethodDelete, Path: "/v1/workspaces/{name}/previews", Status: http.StatusNoContent,
		Mutation: true, Summary: "Revoke all preview links of a workspace", Description: "Their cookies and tokens stop working, and open connections end.",
	}), s.revokePreviews)
}

// previewPass is what a link, cookie or token holds. It is encrypted, and bound to one host.
type previewPass struct {
	Namespace string `cbor:"1,keyasint"`
	Workspace string `cbor:"2,keyasint"`
	Principal string `cbor:"3,keyasint"`
	Session   string `cbor:"4,keyasint,omitempty"` // a private pass ends with it
	Confined  string `cbor:"5,keyasint,omitempty"`
	Shared    bool   `cbor:"6,keyasint,omitempty"`
	IssuedAt  int64  `cbor:"7,keyasint"`
	ExpiresAt int64  `cbor:"8,keyasint"`
	Revision  int64  `cbor:"9,keyasint,omitempty"`  // see fsm.PreviewRevocation
	Ticket    bool   `cbor:"10,keyasint,omitempty"` // in a private link: good only for getting a cookie

	// A link that was shared before 0.4.0 lacks these.
	OnlyLink   bool   `cbor:"11,keyasint,omitempty"` // cannot make a sandbox's address public
	Credential string `cbor:"12,keyasint,omitempty"` // see identity.Service.CredentialVersion

	SetBack time.Duration `cbor:"56,keyasint,omitempty"` // see fsm.Clock: setting the time back ends a pass
}

// previewHostLabel is new for each workspace, also under an old name: a browser keeps
// an origin's storage and service workers.
func (s *Routes) previewHostLabel(w fsm.Workspace, port int) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%s/%s/%d", s.clusterID, w.Namespace, w.Name, w.CreatedAt))
	return fmt.Sprintf("%d-%.20s", port, strings.ToLower(base32.StdEncoding.EncodeToString(sum[:])))
}

func sealPreviewPass(key fsm.Key, label string, pass previewPass) (string, error) {
	plain, err := fsm.Marshal(pass)
	if err != nil {
		return "", err
	}
	sealed, err := keyring.Seal(key, plain, "preview", label)
	return sealed.KeyID + "." + base64.RawURLEncoding.EncodeToString(sealed.Data), err
}

func openPreviewPass(state fsm.Reader, label, token string) (pass previewPass, err error) {
	id, text, _ := strings.Cut(token, ".")
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		data, err = keyring.Open(state, fsm.Sealed{KeyID: id, Data: data}, "preview", label)
	}
	if err == nil {
		err = fsm.Unmarshal(data, &pass)
	}
	return pass, err
}

// mayPreview returns nil if a caller may now let browsers reach a workspace.
func (s *Routes) mayPreview(c *pipeline.Caller, w fsm.Workspace, shared bool) error {
	if err := s.pipe.Check(c, previewAction, workspace.Resource(w)); err != nil {
		return err
	}
	if why := s.grants.RefusesPreviewIn(w.Namespace, c.Principal, c.PolicyRole(), shared); why != "" {
		return problem.New(client.CodeGrantDenied, "%s", why)
	}
	task, ok := s.state.Task(w.Task)
	if !ok {
		return nil // nothing runs
	}
	_, err := s.workspaces.Specs.HoldsGrants(c, task)
	return err
}

// checkPreviewPass returns the workspace and the creator of a pass that is still good.
// It reads this node's replica, as authentication does.
//
// A pass ends when its creator loses the right to make it, when the token secret or session that
// made it ends, or when the key that encrypted it is dropped. A user's shared link outlasts their
// session, but not a new password or second factor, or a sign-out by an admin.
func (s *Routes) checkPreviewPass(pass previewPass, label string, port int) (fsm.Workspace, *pipeline.Caller, error) {
	state, key := s.state, pass.Namespace+"/"+pass.Workspace
	w, exists := fsm.Workspaces.Get(state, key)
	revoked, _ := fsm.PreviewRevocations.Get(state, key)
	now := s.now().UnixNano()
	creator := &pipeline.Caller{Principal: pass.Principal, Session: pass.Session, Confined: pass.Confined, Credential: pipeline.Credential{Requested: pass.Namespace}}
	switch {
	case !exists || s.previewHostLabel(w, port) != label:
		return w, nil, errors.New("the workspace was deleted")
	case now >= pass.ExpiresAt, pass.Ticket && now-pass.IssuedAt > int64(privateLinkLife), pass.Shared && now-pass.IssuedAt >= int64(previewMaxShare.Get(state)):
		return w, nil, errors.New("the link has expired")
	case pass.Revision < revoked.At, pass.SetBack < fsm.ClockOf(state).SetBack:
		return w, nil, errors.New("the link was revoked")
	case s.identity.ActAs(creator, pass.IssuedAt) != nil || s.mayPreview(creator, w, pass.Shared) != nil:
		return w, nil, errors.New("the link's creator has signed out or no longer has access")
	case pass.Credential != "" && !s.identity.AcceptsVersion(creator, pass.Credential):
		return w, nil, errors.New("the token or password with which the link was made has been replaced")
	}
	return w, creator, nil
}

type previewInput struct {
	core.Keyed
	workspaceapi.PortPath
	RawBody []byte `contentType:"application/json"`
}

func (s *Routes) createPreview(ctx context.Context, c *core.Call, in *previewInput) (*core.Reply[client.Preview], error) {
	var req client.PreviewRequest
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	c.Target = fmt.Sprintf("%s/%s:%d", c.Namespace, in.Name, in.Port)
	w, err := s.workspaces.Find(ctx, workspaceapi.NewRequest(s.Proposer, c), c.Op.ID, in.Name)
	if err != nil {
		return nil, err
	}
	state, share := s.state, time.Duration(req.Share)
	domain, maxShare := strings.TrimSuffix(previewDomain.Get(state), ":443"), time.Duration(previewMaxShare.Get(state))
	switch {
	case domain == "":
		return nil, problem.New(client.CodeConflict, "previews are off: use holdfast workspace forward %s %d, or ask an admin to set previews.domain", w.Name, in.Port)
	case share < 0 || share > maxShare:
		return nil, problem.InvalidAt("body.share", "is %s, and the setting previews.max_share allows at most %s", share, maxShare)
	}
	if err := s.mayPreview(c.Caller, w, share > 0); err != nil {
		return nil, err
	}
	key, err := s.keyring.Active(ctx)
	if err != nil {
		return nil, err
	}
	revoked, _ := fsm.PreviewRevocations.Get(state, w.Namespace+"/"+w.Name)
	now, label := s.now(), s.previewHostLabel(w, in.Port)
	out := client.Preview{URL: "https://" + label + "." + domain + "/", Shared: share > 0, ExpiresAt: now.Add(cmp.Or(share, privatePreviewLife)).UTC()}
	pass := previewPass{
		Namespace: w.Namespace, Workspace: w.Name, Principal: c.Holder(), Confined: c.Confined, Shared: out.Shared,
		IssuedAt: max(now.UnixNano(), state.Now()), ExpiresAt: out.ExpiresAt.UnixNano(), Revision: revoked.At,
		SetBack: fsm.ClockOf(state).SetBack, OnlyLink: !e2b.Publishing(ctx), Credential: s.identity.CredentialVersion(c.Caller),
	}
	if out.Shared {
		c.Target += " shared for " + share.String()
	} else {
		pass.Session = c.Session
	}
	if out.Token, err = sealPreviewPass(key, label, pass); err != nil {
		return nil, err
	}
	pass.Ticket = !out.Shared
	ticket, err := sealPreviewPass(key, label, pass)
	out.Link = out.URL + previewLinkPath[1:] + "?token=" + ticket
	return &core.Reply[client.Preview]{Freshness: core.Freshness{Index: state.Index()}, Body: out}, err
}

type revokePreviewsInput struct {
	core.Keyed
	workspaceapi.WorkspacePath
}

func (s *Routes) revokePreviews(ctx context.Context, c *core.Call, in *revokePreviewsInput) (*core.Freshness, error) {
	w, err := s.workspaces.Find(ctx, workspaceapi.NewRequest(s.Proposer, c), c.Op.ID, in.Name)
	if err != nil {
		return nil, err
	}
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdRevokePreviews, in.Key, fsm.RevokePreviews{Namespace: w.Namespace, Workspace: w.Name})
	return &core.Freshness{Index: index}, err
}
