package slurm

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

const (
	// A directory can hold millions of logs, so checkLinks reads only so many entries, and follows only so many.
	maxCheckedEntries, maxCheckedLinks = 2000, 200
	maxNamedLinks                      = 3
)

// checkLinks warns of the links in a directory that lead to shared files which the job lacks.
func (b *builder) checkLinks(dir string) {
	if len(b.Cluster.Offered) == 0 {
		return
	}
	var dangling []string
	for _, name := range linksIn(dir) {
		if target, dangles := b.danglingTarget(path.Join(dir, name)); dangles {
			dangling = append(dangling, name+" -> "+target)
		}
	}
	if len(dangling) == 0 {
		return
	}
	slices.Sort(dangling)
	if more := len(dangling) - maxNamedLinks; more > 0 {
		dangling = append(dangling[:maxNamedLinks], fmt.Sprintf("and %d more", more))
	}
	b.cautions = append(b.cautions, fmt.Sprintf("the job cannot follow these links in %s: %s; an admin can add their targets to the paths of partition %s",
		dir, strings.Join(dangling, ", "), b.partition.Name))
}

// linksIn returns none if the directory cannot be listed, which a job does not need.
func linksIn(dir string) (names []string) {
	opened, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer opened.Close()
	entries, _ := opened.ReadDir(maxCheckedEntries)
	for _, entry := range entries {
		if entry.Type() == fs.ModeSymlink && len(names) < maxCheckedLinks {
			names = append(names, entry.Name())
		}
	}
	return names
}

// danglingTarget looks at a link's own text, and at where it leads in the end. The job needs both.
func (b *builder) danglingTarget(link string) (target string, dangles bool) {
	text, err := os.Readlink(link)
	if err != nil {
		return "", false
	}
	direct := absolute(text, path.Dir(link))
	target, err = b.Resolve(link)
	if err != nil {
		target = direct // a job that submits another cannot follow it either
	}
	isShared := slices.ContainsFunc(b.Cluster.Offered, func(tree string) bool { return within(target, tree) })
	return target, isShared && (!b.has(target) || !b.has(direct))
}
