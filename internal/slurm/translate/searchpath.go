package translate

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"holdfast/internal/slurm/stepd"
)

// maxListedPrograms of one directory are more than a distribution has.
const maxListedPrograms = 10_000

// addPrograms completes a payload. If that makes it too large, it lists fewer.
func (b *builder) addPrograms(p *stepd.Payload) {
	p.Programs = b.programsAtRisk(p.Environ)
	if len(p.Programs) > 0 && len(p.Pack()) > maxBundleBytes {
		keepSystemNames(p.Programs)
	}
}

// programsAtRisk returns stepd.Settings.Programs. Only the job's node knows which of them it has.
func (b *builder) programsAtRisk(environ []string) map[string][]string {
	var search string
	for _, variable := range environ {
		if value, ok := strings.CutPrefix(variable, "PATH="); ok {
			search = value
		}
	}
	programs := map[string][]string{}
	for _, dir := range slices.Compact(slices.Sorted(strings.SplitSeq(search, ":"))) {
		if !path.IsAbs(dir) {
			continue
		}
		names := b.atRiskIn(dir)
		if b.ParentEnviron != nil { // what the parent lacks, it knows only by its stubs
			names = append(names, b.atRiskIn(stepd.StubDir(dir))...)
		}
		if len(names) > 0 {
			programs[dir] = slices.Compact(slices.Sorted(slices.Values(names)))
		}
	}
	return programs
}

// atRiskIn returns the programs of a directory that the job has not named, and otherwise the links that lead out of its paths.
func (b *builder) atRiskIn(dir string) (names []string) {
	real, err := b.Resolve(dir)
	if err != nil || isSystemDir(path.Clean(dir)) && isSystemDir(real) {
		return nil
	}
	opened, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer opened.Close()
	hasDir := b.has(path.Clean(dir)) && b.has(real)
	entries, _ := opened.ReadDir(maxListedPrograms) // those that it could read
	for _, entry := range entries {
		file := path.Join(dir, entry.Name())
		isSafe := hasDir && (entry.Type() != fs.ModeSymlink || b.hasTarget(file, real))
		if !isSafe && isProgram(file) {
			names = append(names, entry.Name())
		}
	}
	return names
}

// hasTarget looks at a link's own text, and at where it leads in the end. The job needs both.
func (b *builder) hasTarget(link, dir string) bool {
	text, textErr := os.Readlink(link)
	target, err := b.Resolve(link)
	return textErr == nil && err == nil && b.has(absolute(text, dir)) && b.has(target)
}

func isProgram(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0
}

// keepSystemNames shortens a list of programs to those for which this machine's system has others.
func keepSystemNames(programs map[string][]string) {
	for dir, names := range programs {
		programs[dir] = slices.DeleteFunc(names, func(name string) bool { return !isProgram("/usr/bin/"+name) && !isProgram("/usr/local/bin/"+name) })
	}
}
