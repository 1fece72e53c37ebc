package fsm

import (
	"cmp"
	"slices"

	"holdfast/fsm/internal/heap"
)

// backlog holds a user's non-empty classes, by rank and then by age.
type backlog struct {
	userKey
	classes heap.Min[*backlogClass]
	ready   int // tasks
}

type backlogClass class

func (c *backlogClass) SetPos(p int) { c.backlogPos = p }

func (c *backlogClass) Less(o *backlogClass) bool {
	return CompareOwn(&c.shape, c.head, &o.shape, o.head) < 0
}

func (m *machine) findBacklog(user userKey) (at int, found bool) {
	return slices.BinarySearchFunc(m.backlogs, user, func(b backlog, u userKey) int {
		return cmp.Or(cmp.Compare(b.namespace, u.namespace), cmp.Compare(b.owner, u.owner))
	})
}

// countReady requires that the class is in its backlog.
func (m *machine) countReady(c *class, tasks int) {
	at, _ := m.findBacklog(userKey{c.shape.Namespace, c.owner})
	m.backlogs[at].ready += tasks
	m.ready += tasks
}

// moveInBacklog follows a change of a class's head.
func (m *machine) moveInBacklog(c *class) {
	user := userKey{c.shape.Namespace, c.owner}
	at, found := m.findBacklog(user)
	if !found {
		m.backlogs = slices.Insert(m.backlogs, at, backlog{userKey: user})
	}
	switch classes := &m.backlogs[at].classes; {
	case c.backlogPos == 0:
		classes.Push((*backlogClass)(c))
	case c.head != 0:
		classes.Fix(c.backlogPos)
	default:
		classes.Remove(c.backlogPos)
		if classes.Len() == 0 {
			m.backlogs = slices.Delete(m.backlogs, at, at+1)
		}
	}
}
