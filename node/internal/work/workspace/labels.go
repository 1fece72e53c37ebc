package workspace

import (
	"slices"
	"time"

	"holdfast/fsm"
)

// The labels with which E2B's API changes a workspace's life cycle.
const (
	TemplateLabel   = "holdfast.e2b.template"    // it is a sandbox of that API
	AutoResumeLabel = "holdfast.e2b.auto-resume" // its value is the timeout with which the sandbox was created
	StartLabel      = "holdfast.e2b.start"       // its spec has a start or ready command
	FilesOnlyLabel  = "holdfast.e2b.files-only"  // its processes are not saved when its deadline stops it
)

// SandboxTimeout is how long such a sandbox runs by default.
const SandboxTimeout = 5 * time.Minute

// ResumeTimeout returns how long a sandbox runs once a use has resumed it, from the value of its AutoResumeLabel.
func ResumeTimeout(label string) time.Duration {
	timeout, _ := time.ParseDuration(label) // earlier releases wrote "true"
	return max(timeout, SandboxTimeout)
}

// Lifecycle is what a request to a sandbox's port must know to resume it.
type Lifecycle struct {
	AutoResume      bool
	HasStartCommand bool
	Timeout         time.Duration // of a sandbox that such a request resumes; 0 if the workspace is no sandbox
}

// LifecycleOf reads a workspace's labels.
func LifecycleOf(labels []fsm.Label) (l Lifecycle) {
	var isSandbox bool
	var autoResume string
	for _, label := range labels {
		switch label.Key {
		case AutoResumeLabel:
			l.AutoResume = true
			autoResume = label.Value
		case StartLabel:
			l.HasStartCommand = true
		case TemplateLabel:
			isSandbox = true
		}
	}
	if isSandbox {
		l.Timeout = ResumeTimeout(autoResume)
	}
	return l
}

// OnLossVariable holds an OnLoss. It is a variable of the spec, so that snapshots, forks and built templates have it too.
const OnLossVariable = "HOLDFAST_ON_LOSS"

// OnLoss is what E2B's API does after a sandbox has lost files or processes. MCP applies it to a command that a stop ends.
type OnLoss string

// The values of OnLoss.
const (
	WarnOnLoss       OnLoss = "warn" // the default
	FailOnLoss       OnLoss = "fail"
	FailAlwaysOnLoss OnLoss = "fail-always" // for a program that repeats a failed call
)

// OnLossOf reads a spec, which may be nil.
func OnLossOf(spec *fsm.Spec) OnLoss {
	for _, value := range []OnLoss{FailOnLoss, FailAlwaysOnLoss} {
		if spec != nil && slices.Contains(spec.Env, OnLossVariable+"="+string(value)) {
			return value
		}
	}
	return WarnOnLoss
}
