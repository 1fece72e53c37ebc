package scheduler

import (
	"cmp"
	"container/heap"
	"slices"

	"holdfast/fsm"
)

// maxServed bounds the entries of history.served.
const maxServed = 1 << 16

type userKey struct{ namespace, owner string }

// user is one of several principals with waiting tasks in a namespace, during one plan.
type user struct {
	usage  fsm.NamespaceUsage
	share  float64
	served uint64 // when it last started a task; it decides between equal shares
}

func (u *user) compare(o *user) int {
	if u == nil || o == nil {
		return 0
	}
	return cmp.Or(cmp.Compare(u.share, o.share), cmp.Compare(u.served, o.served))
}

// addUsers gives a tenant's classes, which are in the order of list, their users.
func (p *planner) addUsers(t *tenant, list []fsm.ClassView) {
	if !slices.ContainsFunc(list, func(c fsm.ClassView) bool { return c.Owner != list[0].Owner }) {
		return
	}
	var usage map[string]fsm.NamespaceUsage
	if state, ok := p.past.state.(*fsm.State); ok {
		usage = state.UsageByOwner(list[0].Shape.Namespace)
	}
	if p.users == nil {
		p.users = map[userKey]*user{}
	}
	for i, class := range list {
		key := userKey{class.Shape.Namespace, class.Owner}
		if p.users[key] == nil {
			p.users[key] = &user{usage: usage[class.Owner], served: p.past.served[key]}
			p.chargeUser(p.users[key], &fsm.Shape{})
		}
		t.queue[i].user = p.users[key]
	}
}

func (p *planner) chargeUser(u *user, shape *fsm.Shape) {
	addUsage(&u.usage, shape, 1)
	u.share = p.dominantShare(u.usage)
}

// serve counts a planned task against its user, which reorders the tenant's classes.
func (p *planner) serve(class *pending) {
	if class.user != nil {
		p.chargeUser(class.user, class.shape)
		class.user.served = p.past.started + uint64(len(p.plan))
		heap.Init(&class.tenant.queue)
	}
}

func (h *history) recordUsers(p *planner) {
	h.started += uint64(len(p.plan))
	if h.served == nil || len(h.served) > maxServed {
		h.served = map[userKey]uint64{}
	}
	for key, u := range p.users {
		h.served[key] = u.served
	}
}
