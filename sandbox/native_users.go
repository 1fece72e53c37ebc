package sandbox

import "fmt"

// takeUser takes a user within the launcher's namespace.
func (r *Runtime) takeUser() (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	uid, ok := r.slots.take()
	if !ok {
		return 0, fmt.Errorf("all %d user IDs are in use: wait for a sandbox to end or widen the range", r.uidCount-1)
	}
	return uid, nil
}

func (r *Runtime) giveUser(uid int) {
	if uid == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slots.give(uid)
}
