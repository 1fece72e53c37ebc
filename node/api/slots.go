package api

import (
	"sync"

	"holdfast/client"
	"holdfast/node/internal/share"
)

// slots bound how many requests of one kind are in hand. A principal gets a quarter
// of them, so that none can shut out the others with requests that never end. A
// namespace, which may have many principals, gets a share.
type slots struct {
	kind    string // as the refusal names them
	most    int
	tenants *share.Pool

	mu    sync.Mutex
	taken int
	owned map[string]int // by principal, without zeros
}

func newSlots(kind string, most int) *slots {
	return &slots{kind: kind, most: most, tenants: share.NewPool(kind, int64(most)), owned: map[string]int{}}
}

// slot is one request's place. The zero slot is none.
type slot struct {
	of      *slots
	owner   string
	release func() // of the tenant's claim
}

// enter takes a slot for nobody yet: who asks is found out within it.
func (s *slots) enter() (slot, *problem) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken >= s.most {
		return slot{}, newProblem(client.CodeOverloaded, "this node has %d %s in flight: try again, or try another node", s.most, s.kind)
	}
	s.taken++
	return slot{of: s}, nil
}

// own counts the slot to a principal, or says that he has his share already.
func (t *slot) own(principal string, tenant share.Claim) *problem {
	s := t.of
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	quarter := max(1, s.most/4)
	if s.owned[principal] >= quarter {
		return newProblem(client.CodeOverloaded, "this node has %d %s from %s in flight, the limit for one principal: wait for some to finish, or use more nodes", quarter, s.kind, principal)
	}
	release, err := s.tenants.TryTake(tenant)
	if err != nil {
		return asOverloaded(err)
	}
	t.release = release
	s.owned[principal]++
	t.owner = principal
	return nil
}

// leave gives the slot back. Once is enough.
func (t *slot) leave() {
	s := t.of
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken--
	if t.release != nil {
		t.release()
		if s.owned[t.owner]--; s.owned[t.owner] == 0 {
			delete(s.owned, t.owner)
		}
	}
	*t = slot{}
}
