package e2b

import (
	"time"

	"holdfast/fsm"
)

// Lifecycle is what a request to a sandbox's port must know to resume it.
type Lifecycle struct {
	AutoResume      bool
	HasStartCommand bool
	Timeout         time.Duration // of a sandbox that such a request resumes; 0 if the workspace is no sandbox
}

// LifecycleOf reads a workspace's labels.
func LifecycleOf(labels []fsm.Label) (l Lifecycle) {
	for _, label := range labels {
		switch label.Key {
		case labelResume:
			l.AutoResume = true
		case labelStart:
			l.HasStartCommand = true
		case labelTemplate:
			l.Timeout = defaultTimeout
		}
	}
	return l
}
