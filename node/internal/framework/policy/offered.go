package policy

import (
	"os"
	"slices"
	"strings"

	"holdfast/fsm"
)

// AccountPaths returns what an account could mount here apart from its home, in the order of the paths.
// The root stands for the directories in it. h may be nil.
func (h *Host) AccountPaths(account *fsm.HostAccount) (offered []fsm.PathAccess) {
	if h == nil {
		return nil
	}
	var trees []string
	for _, p := range h.accounts.paths {
		if p.path == "/" {
			trees = append(trees, topDirectories()...)
		} else {
			trees = append(trees, p.path)
		}
	}
	trees = slices.DeleteFunc(trees, func(tree string) bool { return within(tree, account.Home) })
	for _, tree := range slices.Compact(slices.Sorted(slices.Values(trees))) {
		writable := fsm.Mount{Source: tree, Writable: true}
		access := fsm.AccessOf(checkOffered(h.accounts.paths, "", writable) == nil)
		if h.checkHidden(writable) != nil {
			access = fsm.NoAccess
		}
		offered = append(offered, fsm.PathAccess{Path: tree, Access: access})
	}
	if fsm.AccessAt(offered, account.Home) != fsm.NoAccess {
		offered = append(offered, fsm.PathAccess{Path: account.Home})
	}
	slices.SortFunc(offered, func(a, b fsm.PathAccess) int { return strings.Compare(a.Path, b.Path) })
	return offered
}

// Paths returns all that the configuration offers, to any task or to accounts. h may be nil.
func (h *Host) Paths() (paths []string) {
	if h == nil {
		return nil
	}
	for _, p := range slices.Concat(h.paths, h.accounts.paths, h.accounts.homes) {
		paths = append(paths, p.path)
	}
	return paths
}

// topDirectories makes no call into the file systems that are mounted on them.
func topDirectories() (dirs []string) {
	entries, _ := os.ReadDir("/") // a node that cannot list it offers none
	for _, entry := range entries {
		if entry.IsDir() {
			dirs = append(dirs, "/"+entry.Name())
		}
	}
	return dirs
}

// OffersWritablePaths reports whether AccountPaths can have any.
func (h *Host) OffersWritablePaths() bool {
	return slices.ContainsFunc(h.accounts.paths, func(p hostPath) bool { return p.writable })
}

// MostAccess returns what the rules leave an account of a host path and all below it.
func (a Admitted) MostAccess(path string) fsm.Access {
	for _, writable := range []bool{true, false} {
		if a.ForbidsMount(fsm.Mount{Source: path, Writable: writable}) == "" {
			return fsm.AccessOf(writable)
		}
	}
	return fsm.NoAccess
}
