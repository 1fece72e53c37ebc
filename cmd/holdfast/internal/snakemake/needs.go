package snakemake

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file keeps a job from silently doing without something that the user's machine has.

// describeNeeds lists what the Snakefile used here and the task may lack. Only the task
// can tell, as the profile may give it mounts, inputs and variables.
func (p *preparation) describeNeeds(l *launch) {
	l.Probed = map[string]string{}
	for _, file := range p.workflow.Probed {
		_, listed := p.tree.entries[p.name(file)]
		if !(listed && p.covers(file)) && p.mayLack(file) {
			l.Probed[p.inTask(file)] = file
		}
	}
	l.Opened = map[string]string{}
	for _, file := range p.workflow.Opened {
		if p.covers(file) && p.mayLack(file) { // elsewhere, libraries read files of their own
			l.Opened[p.inTask(file)] = file
		}
	}
	for _, name := range p.workflow.Variables {
		if !p.job.setsVariable(name) {
			l.Variables = append(l.Variables, name)
		}
	}
	for _, file := range slices.Concat(p.workflow.Written, p.job.flag("--unneeded-temp-files")) {
		if file = p.job.absolute(file); p.covers(file) {
			l.Disposable = append(l.Disposable, p.name(file))
		}
	}
}

// mayLack reports whether an absolute path exists, and is not in the tree with all its content.
func (p *preparation) mayLack(file string) bool {
	if p.covers(file) && (p.tree.has(p.name(file)) || within(file, filepath.Join(p.job.dir, ".snakemake"))) {
		return false
	}
	_, err := os.Stat(file)
	return err == nil
}

// setsVariable reports whether the script sets a variable, as it does for envvars.
func (j *Job) setsVariable(name string) bool {
	return regexp.MustCompile(`(?m)(^|\s)` + regexp.QuoteMeta(name) + `=`).MatchString(j.script)
}

// toolFiles are withheld from most workflows, and are not worth a warning.
var toolFiles = []string{".git", ".gitattributes", ".github", ".gitignore", ".gitkeep", ".holdfastignore", ".DS_Store"}

func (p *preparation) listWithheld() {
	for name, e := range p.tree.entries {
		if e.Withheld && !slices.Contains(toolFiles, path.Base(name)) {
			p.withheld = append(p.withheld, name)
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
	return "these files are private or beyond --max-tree-bytes, and are withheld from jobs: " + names +
		". To send one, declare it as an input of the rules that read it, or add --input to the profile"
}
