package sandbox

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/sandbox/internal/protocol"
)

// weakenable are the isolation layers that a machine may lack, if its operator says so for
// each by name. All stand behind another one that is never done without. What
// is not here is refused: user namespaces, seccomp, the limits of memory, CPU
// and processes.
var weakenable = []string{
	protocol.AbilityLandlock, // behind the read-only mounts
	abilitySwap,              // behind the memory limit, which then counts no swap
	protocol.AbilityTime,     // hides the machine's uptime
}

// Weakenable lists the names that Config.AllowMissing may have.
func Weakenable() []string { return slices.Clone(weakenable) }

// ValidAllowMissing refuses names that no machine may do without.
func ValidAllowMissing(names []string) error {
	for _, n := range names {
		if !slices.Contains(weakenable, n) {
			return fmt.Errorf("%q cannot be missing: the optional features are %s", n, strings.Join(weakenable, ", "))
		}
	}
	return nil
}

// weaker lists what is missing and allowed to be.
func (h hostFacts) weaker() (names []string) {
	for _, a := range h.abilities() {
		if a.lacking() && a.Need == NeedExplicit && slices.Contains(h.allow, a.Name) {
			names = append(names, a.Name)
		}
	}
	slices.Sort(names)
	return names
}
