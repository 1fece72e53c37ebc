package fsm

// Asleep reports whether the workspace has stopped, and its processes carry on at its next start.
func (r WorkspaceRecord) Asleep() bool { return r.Ended() && r.ResumableImage() != "" }

// WakesOnRequest reports whether a request to a port starts the stopped workspace at a time, in
// Unix nanoseconds. One that its node put to sleep counts as running until its deadline.
func (r WorkspaceRecord) WakesOnRequest(now int64) bool {
	expired := r.Expired(now)
	if expired && r.State.DeleteAtDeadline {
		return false
	}
	return r.State.AutoResume || r.State.SleptByNode && r.Asleep() && !expired
}

// WorkspaceNeeds is what the scheduler weighs for a queued workspace, besides its shape and ContentOf.
type WorkspaceNeeds struct {
	Home   NodeID // has its working copy, or is where the leader resumes it
	Pinned bool   // it starts nowhere else
	Left   NodeID // has ended or given up its previous attempt

	ImageBytes int64     // of the memory image that it starts from
	Saved      []Content // its save and that image
}

// WorkspaceNeeds returns the needs of a durable workspace's task.
func (s *State) WorkspaceNeeds(id TaskID) (needs WorkspaceNeeds) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.m.tasks.get(id)
	if t == nil {
		return needs
	}
	w := s.m.workspaceOf(t)
	needs.Left = t.last
	if !w.State.InMemory {
		needs.Home = w.Home.ID
		needs.Pinned = w.placement(true) == placeAtHome
	}
	if w.Resuming() && t.attempt == 0 {
		needs.Home = w.State.ResumeOn
		needs.Pinned = true
	}
	files, _ := Blobs.Get(s.m, w.Namespace+"/"+w.Blob)
	image, _ := Blobs.Get(s.m, w.Namespace+"/"+w.ResumableImage())
	needs.ImageBytes = image.Size
	for _, b := range []Blob{files, image} {
		if b.Size >= minContentBytes {
			needs.Saved = append(needs.Saved, Content{b.Key(), b.Size})
		}
	}
	return needs
}
