package cgroup

import "slices"

// Unified is where a view has the v2 directory if some controllers are on v1.
const Unified = "unified"

// View returns the directories that hold the group's limits and usage, by where programs
// expect them below /sys/fs/cgroup. On a machine with only v2 that is ".".
func (g *Group) View() map[string]string {
	view := map[string]string{}
	for _, d := range g.dirs {
		for _, c := range d.controllers {
			switch {
			case !slices.Contains(Required, c):
			case d.version == 1:
				view[c] = d.path
			default:
				view[Unified] = d.path
			}
		}
	}
	if dir, ok := view[Unified]; ok && len(view) == 1 {
		return map[string]string{".": dir}
	}
	return view
}
