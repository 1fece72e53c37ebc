package snakemake

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
)

// This file keeps a job from silently doing without something that the user's machine has.

// lacksRepository reports whether git finds a repository here that the task may lack, and
// that the user has not left out on purpose.
func (p *preparation) lacksRepository() bool {
	ignored, err := client.Ignored(p.job.start)
	if err != nil || ignored(".git", false) {
		return false
	}
	for _, dir := range p.trees {
		for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			if _, err := os.Stat(filepath.Join(dir, ".git")); err == nil {
				return true
			}
		}
	}
	return false
}

// toolFiles are withheld from most workflows, and are not worth a warning.
var toolFiles = []string{".git", ".github"}

func (p *preparation) listWithheld() {
	for name, e := range p.tree.entries {
		if e.Withheld && !slices.Contains(toolFiles, path.Base(name)) && !blob.Within(name, ".git") {
			p.withheld = append(p.withheld, strings.TrimPrefix(name, outsideDir))
		}
	}
	slices.Sort(p.withheld)
}

// WithheldWarning names the files that jobs cannot read, because a program may hide that
// it failed to. It returns "" if there are none, or if this run has had the warning.
func (s *Submission) WithheldWarning() string {
	if len(s.withheld) == 0 || create(filepath.Join(s.runDir, "holdfast-warned"), "", 0o644) != nil {
		return ""
	}
	const shown = 10
	names := strings.Join(s.withheld[:min(shown, len(s.withheld))], ", ")
	if len(s.withheld) > shown {
		names += fmt.Sprintf(" and %d others", len(s.withheld)-shown)
		const list = stateDir + "/withheld.json"
		if save(filepath.Join(s.dir, list), s.withheld) == nil {
			names += " (see " + list + ")"
		}
	}
	return "these files look private, are linked from outside the workflow or are beyond --max-tree-bytes, and are withheld from jobs: " + names +
		". To send one, declare it as an input of the rules that read it, or add --input to the profile"
}
