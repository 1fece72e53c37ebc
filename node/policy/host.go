package policy

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/fsm"
	"holdfast/sandbox"
)

// Host is what of a node's own files can be granted at all. The node that runs
// an attempt asks it last, whatever the cluster has said: whoever has the machine
// decides, not whoever leads the cluster. The zero value grants nothing.
type Host struct {
	paths  []hostPath
	hidden []string
}

type hostPath struct {
	path     string
	writable bool
	user     sandbox.User // zero unless the path names one
}

// NewHost reads paths as in /srv/data, /srv/out:rw where tasks may write, or
// /mnt/lab:rw:user=runner:group=lab where they act as that account.
// Hidden folders stay out of every grant.
func NewHost(paths []string, hidden ...string) (*Host, error) {
	h := &Host{}
	for _, text := range paths {
		p, err := parseHostPath(text)
		if err != nil {
			return nil, fmt.Errorf("%q: %w", text, err)
		}
		h.paths = append(h.paths, p)
	}
	for _, p := range hidden {
		h.hidden = append(h.hidden, p)
		// Grants have no symbolic links in them; a data folder's path may.
		if real, err := filepath.EvalSymlinks(p); err == nil && real != p {
			h.hidden = append(h.hidden, real)
		}
	}
	return h, nil
}

// maxPathAbilities leaves room for the sandbox's own among a node's 64 abilities.
const maxPathAbilities = 24

// Abilities tells the scheduler which trees this host offers. Too many of them
// become their ancestors, and Check refuses what lies between. h may be nil.
func (h *Host) Abilities() []string {
	if h == nil {
		return nil
	}
	trees := slices.Clone(h.paths)
	for {
		var list []string
		deepest := 0
		for _, p := range trees {
			list = append(list, fsm.PathAbility(p.path, p.writable))
			deepest = max(deepest, strings.Count(p.path, "/"))
		}
		slices.Sort(list)
		list = slices.Compact(list)
		if len(list) <= maxPathAbilities {
			return list
		}
		for i, p := range trees {
			if strings.Count(p.path, "/") == deepest {
				trees[i].path = path.Dir(p.path)
			}
		}
	}
}

// Check says why this host does not grant a path, or nil.
func (h *Host) Check(m fsm.Mount) error {
	for _, p := range h.hidden {
		if within(m.Source, p) || within(p, m.Source) {
			return fmt.Errorf("%s cannot be granted: the node's own data is there", m.Source)
		}
	}
	readable := false
	for _, p := range h.paths {
		if !within(m.Source, p.path) {
			continue
		}
		if p.writable || !m.Writable {
			return nil
		}
		readable = true
	}
	if readable {
		return fmt.Errorf("%s is granted read-only here: the node's owner would have to add %q to its sandbox.paths", m.Source, m.Source+":rw")
	}
	return errors.New(m.Source + " is not granted here: the node's owner would have to add it to its sandbox.paths, or choose other nodes by a constraint")
}
