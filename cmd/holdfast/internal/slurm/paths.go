package slurm

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"holdfast/client"
	"holdfast/sandbox/supervisor"
)

func within(file, dir string) bool { return file == dir || strings.HasPrefix(file, dir+"/") }

// deepestMount returns the mount that shows a file.
func (b *builder) deepestMount(file string) (deepest client.Mount, found bool) {
	for _, m := range b.step.Mounts {
		if within(file, m.Target) && len(m.Target) > len(deepest.Target) {
			deepest, found = m, true
		}
	}
	return deepest, found
}

func (b *builder) mount(source, target string, writable bool) {
	if !slices.ContainsFunc(b.step.Mounts, func(m client.Mount) bool { return m.Target == target }) {
		b.step.Mounts = append(b.step.Mounts, client.Mount{Source: source, Target: target, Writable: writable})
	}
}

// systemDirs are in every sandbox, and read-only.
var systemDirs = []string{"/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc"}

// has reports whether a directory is in the sandbox.
func (b *builder) has(dir string) bool {
	_, mounted := b.deepestMount(dir)
	return mounted || dir == "/" || slices.ContainsFunc(systemDirs, func(system string) bool { return within(dir, system) })
}

// share mounts a directory, unless the job has it already.
func (b *builder) share(dir string) {
	if !b.has(dir) {
		b.mount(dir, dir, true)
	}
}

// checkSearchPath warns of programs, such as a conda environment's, in whose place the system's would silently run.
func (b *builder) checkSearchPath(environ []string) {
	var search string
	for _, variable := range environ {
		if value, ok := strings.CutPrefix(variable, "PATH="); ok {
			search = value
		}
	}
	var missing []string
	for dir := range strings.SplitSeq(search, ":") {
		if dir == "/usr/bin" {
			break
		}
		real, err := b.Resolve(dir)
		if path.IsAbs(dir) && err == nil && (!b.has(dir) || !b.has(real)) && !slices.Contains(missing, dir) {
			missing = append(missing, dir)
		}
	}
	if len(missing) > 0 {
		b.warnings = append(b.warnings, fmt.Sprintf("the job lacks %s from your PATH, so other programs may run instead: an admin can add to the paths of partition %s",
			strings.Join(missing, ", "), b.partition.Name))
	}
}

// choosePaths mounts the partition's paths, the home and the job's directories.
func (b *builder) choosePaths() {
	for _, entry := range b.partition.Paths {
		dir, writable := strings.CutSuffix(entry, ":rw")
		source, err := b.Resolve(dir)
		if err != nil {
			source = dir // the nodes may have what this machine lacks
		}
		b.mount(source, source, writable) // for a working directory, which has no links either
		if _, linkIsMounted := b.deepestMount(dir); !linkIsMounted {
			b.mount(source, dir, writable)
		}
	}
	if home := b.Cluster.HostAccount.Home; home != "" && b.partition.Home != "none" {
		b.mount(home, home, b.partition.Home != "ro")
		real, _ := b.Resolve(b.Home)
		if _, linkIsMounted := b.deepestMount(b.Home); real == home && path.IsAbs(b.Home) && !linkIsMounted {
			b.mount(home, path.Clean(b.Home), b.partition.Home != "ro")
		}
	}
	b.step.WorkDir = b.Dir
	if o, ok := b.Options.Last("chdir"); ok {
		dir, err := b.Resolve(absolute(o.Value, b.Dir))
		b.check(o, err)
		b.step.WorkDir = dir
	}
	if b.step.WorkDir == "/tmp" {
		b.fail(errors.New("a job has a /tmp of its own, so results written there would vanish: work in a shared directory"))
	}
	b.share(b.step.WorkDir)
	if b.Dir != "/tmp" {
		b.share(b.Dir)
	}
	b.checkOffered(b.step.WorkDir)
	b.checkLinks(b.step.WorkDir)
	if b.Script != nil && b.Script.Path != "" {
		b.env["SLURM_JOB_COMMAND"] = b.Script.Path
	}
	b.chooseLogs()
}

// checkOffered warns if a job sees only a part of the shared tree that it works in. The rest would look empty.
func (b *builder) checkOffered(dir string) {
	m, mounted := b.deepestMount(dir)
	ofPartition := slices.ContainsFunc(b.partition.Paths, func(entry string) bool {
		real, _ := b.Resolve(strings.TrimSuffix(entry, ":rw"))
		return real == m.Source
	})
	at := slices.IndexFunc(b.Cluster.Offered, func(tree string) bool { return within(dir, tree) && !b.has(tree) })
	if mounted && at >= 0 && !ofPartition && m.Source != b.Cluster.HostAccount.Home {
		b.cautions = append(b.cautions, fmt.Sprintf("the job sees %s, but not the rest of %s: an admin can add that to the paths of partition %s in the setting slurm.partitions",
			m.Target, b.Cluster.Offered[at], b.partition.Name))
	}
}

func absolute(file, dir string) string {
	if path.IsAbs(file) {
		return path.Clean(file)
	}
	return path.Join(dir, file)
}

func (b *builder) chooseLogs() {
	fallback := "slurm-%j.out"
	switch {
	case b.Interactive:
		fallback = ""
	case b.step.Array != "":
		fallback = "slurm-%A_%a.out"
	}
	for _, stream := range [][3]string{{"output", "SLURM_JOB_STDOUT", fallback}, {"error", "SLURM_JOB_STDERR"}, {"input", "SLURM_JOB_STDIN"}} {
		o, _ := b.Options.Last(stream[0])
		o.Name, o.Value = stream[0], cmp.Or(o.Value, stream[2])
		if strings.EqualFold(o.Value, "none") {
			o.Value = "/dev/null"
		}
		if o.Value != "" {
			b.env[stream[1]] = o.Value
			b.check(o, b.checkShared(absolute(o.Value, b.step.WorkDir), o.Name != "input"))
		}
	}
	if o, ok := b.Options.Last("open-mode"); ok {
		mode := strings.ToLower(o.Value)
		if mode == "" || !strings.HasPrefix("append", mode) && !strings.HasPrefix("truncate", mode) {
			b.check(o, errors.New("want append or truncate"))
			return
		}
		b.env["SLURM_OPEN_MODE"] = mode[:1]
	}
}

// checkShared refuses a log file that would vanish with the sandbox, or could not be created.
func (b *builder) checkShared(pattern string, write bool) error {
	if pattern == "/dev/null" {
		return nil
	}
	file := supervisor.ExpandName(pattern, map[byte]string{'u': b.Cluster.HostAccount.Name, 'x': b.Options.Value("job-name")})
	m, mounted := b.deepestMount(file)
	if mounted && (m.Writable || !write) {
		return nil
	}
	if real, err := b.Resolve(path.Dir(file)); err == nil && mounted {
		if m, _ := b.deepestMount(real); m.Writable {
			return nil
		}
	}
	var shared []string
	for _, m := range b.step.Mounts {
		if m.Writable {
			shared = append(shared, m.Target)
		}
	}
	return fmt.Errorf("%s is not in a directory that the job can use for it; these are writable: %s", file, cmp.Or(strings.Join(shared, ", "), "none"))
}

// checkPathEncoding refuses the paths whose bytes a spec would replace. It follows pack, since a payload keeps any bytes.
func (b *builder) checkPathEncoding() {
	paths := []string{b.step.WorkDir}
	for _, m := range b.step.Mounts {
		paths = append(paths, m.Source, m.Target)
	}
	for _, variable := range []string{"SLURM_JOB_STDOUT", "SLURM_JOB_STDERR", "SLURM_JOB_STDIN"} {
		paths = append(paths, supervisor.ExpandName(b.env[variable], map[byte]string{'x': b.Options.Value("job-name")}))
	}
	for _, file := range paths {
		if !utf8.ValidString(file) {
			b.fail(fmt.Errorf("the path %q is not valid UTF-8: rename it, or convert the script with iconv", file))
		}
	}
}
