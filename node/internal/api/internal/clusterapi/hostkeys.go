package clusterapi

import (
	"context"
	"net/http"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
)

var pinnedHostPattern = lazyregexp.New(`^([\w:][\w.:-]*|\[[\w.:-]+\]:\d+)$`)

func (s *Routes) registerHostKeys(server *core.Server) {
	core.Register(server, core.Operation{
		ID: "list-host-keys", Access: core.ForOperator, Method: http.MethodGet, Path: "/v1/host-keys", Tag: "nodes",
		Summary: "List the pinned SSH host keys", Problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
		Description: "Deployments over SSH verify hosts against these pins.",
	}, s.listHostKeys)
	core.Register(server, core.Operation{
		ID: "pin-host-key", Access: core.ForAdmin, Method: http.MethodPost, Path: "/v1/host-keys", Tag: "nodes", Mutation: true,
		Summary: "Pin an SSH host key", Body: client.HostKey{}, Problems: []string{client.CodeConflict, client.CodeUnavailable},
		Description: "Never replaces a pin.",
	}, s.pinHostKey)
	core.Register(server, core.Operation{
		ID: "forget-host-key", Access: core.ForAdmin, Method: http.MethodDelete, Path: "/v1/host-keys/{host}", Tag: "nodes", Mutation: true,
		Summary: "Delete a pinned SSH host key", Problems: []string{client.CodeNotFound, client.CodeConflict, client.CodeUnavailable},
		Description: "Do this before pinning the new key of a reinstalled host.",
	}, s.forgetHostKey)
}

func (s *Routes) listHostKeys(ctx context.Context, _ *core.Call, in *core.ReadInput) (*core.Reply[client.HostKeyList], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.HostKeyList{Keys: []client.PinnedHostKey{}, Index: fresh.Index}
	for _, row := range fsm.HostKeys.List(s.state, "") {
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(row.Key))
		if err != nil {
			return nil, err
		}
		list.Keys = append(list.Keys, client.PinnedHostKey{
			HostKey:     client.HostKey{Host: row.Host, Key: row.Key, CA: row.CA},
			Fingerprint: ssh.FingerprintSHA256(key), PinnedAt: display.Time(row.PinnedAt), PinnedBy: row.PinnedBy,
		})
	}
	return &core.Reply[client.HostKeyList]{Freshness: fresh, Body: list}, nil
}

func pinnedHostName(host string) string { return knownhosts.Normalize(strings.ToLower(host)) }

func (s *Routes) pinHostKey(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.EmptyOutput, error) {
	var req client.HostKey
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	host := pinnedHostName(req.Host)
	if len(host) > 300 || !pinnedHostPattern.MatchString(host) {
		return nil, problem.InvalidAt("body.host", "must be a host or [host]:port, not a pattern or a hash")
	}
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(req.Key))
	if _, isCert := key.(*ssh.Certificate); err != nil || isCert {
		return nil, problem.InvalidAt("body.key", "must be a plain SSH public key, as in ssh-ed25519 AAAAC3")
	}
	c.Target = host + " " + ssh.FingerprintSHA256(key)
	row := fsm.HostKey{Host: host, Key: strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key))), CA: req.CA, PinnedBy: c.Principal}
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdPinHostKey, in.Key, row)
	return &core.EmptyOutput{Freshness: core.Freshness{Index: index}}, err
}

type forgetHostKeyInput struct {
	core.Keyed
	Host string `path:"host" maxLength:"300"`
}

func (s *Routes) forgetHostKey(ctx context.Context, c *core.Call, in *forgetHostKeyInput) (*core.EmptyOutput, error) {
	c.Target = pinnedHostName(in.Host)
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdForgetHostKey, in.Key, fsm.ForgetHostKey{Host: c.Target})
	return &core.EmptyOutput{Freshness: core.Freshness{Index: index}}, err
}
