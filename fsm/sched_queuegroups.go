package fsm

// QueueGroup is some queued tasks that wait for the same thing, as far as the state can tell.
type QueueGroup struct {
	First *TaskView
	Count int
}

// QueueGroups returns at most so many groups. It leaves out the tasks that wait only for a
// stopping attempt and have no queue timeout.
func (s *State) QueueGroups(limit int) (groups []QueueGroup) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for i := range s.m.backlogs {
		for _, c := range s.m.backlogs[i].classes.Items {
			if len(groups) < limit {
				groups = append(groups, QueueGroup{s.m.tasks.get(c.head).view(), c.fresh.n + c.back.Len()})
			}
		}
	}
	type likeness struct {
		shape     *Shape
		ended     EndReason
		waitCode  string
		workspace TaskID
	}
	positions := map[likeness]int{}
	for _, timer := range s.m.timers.Items {
		t := timer.t
		if t.state != Queued || t.ready {
			continue
		}
		key := likeness{shape: &t.shape.Shape}
		if t.result != nil {
			key.ended, key.waitCode = t.result.Reason, t.result.WaitCode
		}
		if t.shape.BurstCPUMillis != 0 {
			key.workspace = t.id
		}
		if at, known := positions[key]; known {
			groups[at].Count++
		} else if len(groups) < limit {
			positions[key] = len(groups)
			groups = append(groups, QueueGroup{s.m.viewWithClaim(t), 1})
		}
	}
	return groups
}
