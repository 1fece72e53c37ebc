package fsm

import "strings"

// MissingAbility prefixes the only entry in Abilities of a node that cannot isolate
// tasks, as in "missing:privilege". Every feature level can store that.
const MissingAbility = "missing:"

// AbilityDataDirectory is what a node misses that cannot write to its disk.
const AbilityDataDirectory = "data-directory"

// NoTasks says why a registered node offers no capacity. It is empty for other nodes.
func (v NodeView) NoTasks() string {
	switch {
	case !v.Registered || v.Lost || v.Removed || v.CPUMillis > 0 && v.MemoryBytes > 0:
		return ""
	case len(v.Abilities) == 0: // older releases do not report what is missing
		return "it is shutting down or cannot start sandboxes; see its log"
	}
	switch name, missing := strings.CutPrefix(v.Abilities[0], MissingAbility); {
	case !missing:
		return "its cpu_millis or memory_bytes is set to -1"
	case name == "privilege":
		return "it lacks root privileges; start it as root"
	case name == AbilityDataDirectory:
		return "it cannot write to its data directory; see 'holdfast cluster status'"
	default:
		return "its sandbox check failed (" + name + "); see its log, or run 'holdfast doctor sandbox' there"
	}
}
