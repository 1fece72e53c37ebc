package sandbox

import (
	"slices"

	"holdfast/sandbox/internal/protocol"
)

// waivesLandlock reports whether the operator prefers working renames to Landlock.
// Under ABI 1 every ruleset denies renames and links across directories.
func (h hostFacts) waivesLandlock() bool {
	return h.landlock == 1 && slices.Contains(h.allow, protocol.AbilityLandlock)
}

// quirks lists the restrictions of hosts that can still run tasks.
func (h hostFacts) quirks() (r rows) {
	if h.landlock == 1 && !h.waivesLandlock() {
		r.add(NeedOptional, "landlock_rename", false, "under Landlock ABI 1, a task's rename or link across directories fails with EXDEV",
			"run Linux 5.19 or newer (Ubuntu 22.04: linux-generic-hwe-22.04), or turn Landlock off with sandbox.allow_missing: [landlock]")
	}
	if h.coreSent() {
		r.add(NeedOptional, "crash_privacy", false, "the host's core dump handler runs when a task crashes, and may log its arguments and environment",
			"send core dumps to a file or a pipe: sysctl kernel.core_pattern=core")
	}
	return r
}
