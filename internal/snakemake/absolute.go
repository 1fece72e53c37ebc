package snakemake

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client"
)

// A scratch directory cannot be in these, or need not be because they are writable.
var noScratch = []string{workDir, "/tmp", "/run", "/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc", "/dev", "/proc", "/sys"}

// scratchRefusedFile, beside the job scripts, spares each later job of a run the refusal.
const scratchRefusedFile = "holdfast-no-scratch"

// linkAbsolutePaths lets the task use the user's own absolute paths, which any file may hold.
// It returns the links for the task to make, and gives it a writable directory for them.
//
// That is the workflow's directory, with a link for each entry. A job that is known to use such
// paths gets the parent instead, with one link, through which it can also create files. This
// is not the default, because it hides what an image has in the parent.
func (p *preparation) linkAbsolutePaths(inputs []string) map[string]string {
	used := p.job.dir != p.job.start || p.mentionsTree(inputs)
	links := map[string]string{}
	for _, place := range p.places() {
		if used || !within(place, workDir) { // there, the job would see the link among its files
			links[place] = p.inTask(place)
		}
	}
	top := p.job.dir
	for _, tree := range p.trees {
		if within(top, tree) {
			top = tree
		}
	}
	const scratchBytes = 4 << 20 // only long links take any
	if parent := filepath.Dir(top); used && p.canHaveScratch(parent) {
		top = parent
	}
	_, err := os.Stat(filepath.Join(p.runDir, scratchRefusedFile))
	refused := err == nil
	wanted := used || !refused
	if wanted && p.canHaveScratch(top) {
		p.optionalScratch = !used
		p.Spec.Scratch = &client.Scratch{Target: top, Bytes: scratchBytes, Inodes: 2 * maxEntries}
	}
	return links
}

// DropOptionalScratch is for a policy that may forbid scratch directories. It reports whether
// it has changed Spec.
func (s *Submission) DropOptionalScratch() bool {
	if !s.optionalScratch {
		return false
	}
	s.optionalScratch = false
	s.Spec.Scratch = nil
	return true
}

// RememberRefusedScratch keeps the run's later jobs from asking for an optional scratch directory.
func (s *Submission) RememberRefusedScratch() {
	_ = os.WriteFile(filepath.Join(s.runDir, scratchRefusedFile), nil, 0o600) // otherwise they are refused once too
}

func (p *preparation) canHaveScratch(target string) bool {
	taken := slices.Clone(noScratch)
	for _, v := range p.Spec.Volumes {
		taken = append(taken, v.Target)
	}
	for _, m := range p.Spec.Mounts {
		taken = append(taken, cmp.Or(m.Target, m.Source))
	}
	overlaps := slices.ContainsFunc(taken, func(dir string) bool { return within(target, dir) || within(dir, target) })
	const maxBytes, maxDepth = 512, 16 // of a mount point in a sandbox
	fits := len(target) <= maxBytes && strings.Count(target, "/") <= maxDepth
	return p.Spec.Scratch == nil && fits && !overlaps
}

// mentionsTree looks for the path of a tree in the job, and at the start of its first inputs.
func (p *preparation) mentionsTree(inputs []string) bool {
	const searchedInputs = 100
	texts := slices.Concat(inputs, []string{p.job.properties, p.plan.Mentions})
	for _, file := range inputs[:min(len(inputs), searchedInputs)] {
		texts = append(texts, startOf(p.job.absolute(file)))
	}
	text := strings.Join(texts, "\n")
	return slices.ContainsFunc(p.trees, func(tree string) bool { return strings.Contains(text, tree) })
}

// startOf returns the start of a regular file, or "".
func startOf(file string) string {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	f, err := os.Open(file)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, 16<<10))
	return string(text)
}
