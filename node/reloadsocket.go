package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"holdfast/client"
	"holdfast/internal/unixsock"
	"holdfast/node/internal/api"
	"holdfast/node/internal/framework/auth"
)

// reloadPath exists only on a node's Unix socket. It is no part of the API, so no token or role reaches it.
const reloadPath = "/reload"

// withOwnersRoutes adds what only root and the node's own user may ask of it.
func (n *Node) withOwnersRoutes(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name, ok := strings.CutPrefix(r.URL.Path, profilesPath); ok && r.Method == http.MethodGet {
			n.serveProfile(w, r, name)
			return
		}
		if r.Method != http.MethodPost || r.URL.Path != reloadPath {
			next.ServeHTTP(w, r)
			return
		}
		api.SetSecurityHeaders(w.Header())
		principal, err := auth.Owner(r.Context(), n.ownerUID())
		if err != nil {
			respondProblem(w, http.StatusForbidden, client.CodeForbidden, "only root and the node's own user can reload it")
			return
		}
		result, err := n.reload(r.Context(), principal)
		if err != nil {
			respondProblem(w, http.StatusConflict, client.CodeConflict, err.Error())
			return
		}
		respond(w, http.StatusOK, "application/json", result)
	})
}

func respondProblem(w http.ResponseWriter, status int, code, detail string) {
	respond(w, status, "application/problem+json", client.Problem{Type: client.ProblemPrefix + code, Title: http.StatusText(status), Status: status, Detail: detail})
}

// reloadRefusal is the node's own text, which begins with that of ErrNotReloaded.
type reloadRefusal string

func (r reloadRefusal) Error() string { return string(r) }
func (reloadRefusal) Unwrap() error   { return ErrNotReloaded }

// ErrNoNode means that no node serves a socket.
var ErrNoNode = errors.New("no node is running there")

// Reload has the node that serves a Unix socket read its configuration again.
func Reload(ctx context.Context, socket string) (*ReloadResult, error) {
	conn, err := unixsock.Dial(ctx, socket)
	if err != nil {
		return nil, fmt.Errorf("%s: %w, or you may not use it: %w", socket, ErrNoNode, err)
	}
	defer conn.Close()
	transport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil }}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://node"+reloadPath, nil)
	if err != nil {
		return nil, err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, fmt.Errorf("the node did not respond, and may or may not have reloaded: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		result := new(ReloadResult)
		return result, json.NewDecoder(resp.Body).Decode(result)
	}
	var problem client.Problem
	if err := json.NewDecoder(resp.Body).Decode(&problem); err == nil && resp.StatusCode == http.StatusConflict {
		return nil, reloadRefusal(problem.Detail)
	}
	return nil, fmt.Errorf("the node did not reload (%s): that needs its own user or root", resp.Status)
}
