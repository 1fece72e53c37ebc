package hostgroups

import (
	"context"
	"errors"
	"fmt"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/rpc"
)

// MethodBindings goes from a worker to a server: none -> []Binding.
const MethodBindings = "host-bindings"

// Binding is one act of binding a user to a user ID. An admin who repeats it makes another.
type Binding struct {
	Principal string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	UID       uint32 `cbor:"3,keyasint"`
	BoundAt   int64  `cbor:"4,keyasint,omitempty"`

	Disabled   bool   `cbor:"5,keyasint,omitempty"` // the user is
	Suspension string `cbor:"6,keyasint,omitempty"`
}

func (b Binding) key() string { return fmt.Sprintf("%s %d %d", b.Principal, b.UID, b.BoundAt) }

func bindingOf(u fsm.User) Binding {
	return Binding{u.Principal(), u.HostAccount.Name, u.HostAccount.UID, u.HostBoundAt, u.Disabled, u.HostSuspension}
}

// canRepeat reports whether the state can tell that an admin has repeated a binding. Until then nothing could end a refusal.
func canRepeat(h *feature.Host) bool {
	return h.State.RequireLevel(fsm.ReusedUIDLevel, "").Code == fsm.OK
}

// BindingOf returns what ConfirmHolder needs to know about a user, or nil. It is for servers.
func BindingOf(h *feature.Host, principal string) *Binding {
	u, _ := h.UserOf(principal)
	if u.HostAccount == nil || !canRepeat(h) {
		return nil
	}
	return new(bindingOf(u))
}

func allBindings(h *feature.Host) (all []Binding) {
	if !canRepeat(h) {
		return nil
	}
	for u := range fsm.Users.Scan(h.State.View(), "", "") {
		if u.HostAccount != nil {
			all = append(all, bindingOf(u))
		}
	}
	return all
}

func (s *Service) serveBindings(ctx context.Context, _ string, _ []byte) (any, error) {
	if err := s.host.Barrier(ctx); err != nil {
		return nil, rpc.Errorf(rpc.CodeUnavailable, "%v", err)
	}
	return allBindings(s.host), nil
}

// fetchBindings is allBindings for a worker.
func (s *Service) fetchBindings(ctx context.Context) (all []Binding, _ error) {
	leader := s.host.LeaderID()
	if leader == "" {
		return nil, errors.New("no leader is known")
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	err := s.host.Peers.Call(ctx, leader, MethodBindings, nil, &all)
	return all, err
}
