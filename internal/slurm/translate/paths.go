package translate

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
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

func isSystemDir(dir string) bool {
	return slices.ContainsFunc(systemDirs, func(system string) bool { return within(dir, system) })
}

// has reports whether a directory is in the sandbox, whatever its node offers.
func (b *builder) has(dir string) bool {
	_, mounted := b.deepestMount(dir)
	return mounted || dir == "/" || isSystemDir(dir)
}

// ownDirs are the sandbox's own, so an offered path around one does not give the host's.
var ownDirs = []string{"/tmp", "/var", "/run", "/dev", "/proc", "/sys"}

// isOffered reports whether a node may give the job a path that it has not named.
func (b *builder) isOffered(file string) bool {
	if b.has(file) || within(file, b.Cluster.HostAccount.Home) {
		return false
	}
	inOwnDir := slices.ContainsFunc(ownDirs, func(own string) bool { return within(file, own) })
	return slices.ContainsFunc(b.Cluster.Offered, func(tree string) bool {
		return tree == "/" && !inOwnDir || within(file, tree) && !slices.Contains(ownDirs, tree)
	})
}

// share mounts a directory, unless the job has it already.
func (b *builder) share(dir string) {
	if !b.has(dir) {
		b.mount(dir, dir, true)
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
	if b.Script != nil && b.Script.Path != "" {
		b.env["SLURM_JOB_COMMAND"] = b.Script.Path
	}
	b.chooseLogs()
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
	file := stepd.ExpandName(pattern, map[byte]string{'u': b.Cluster.HostAccount.Name, 'x': b.Options.Value("job-name")})
	m, mounted := b.deepestMount(file)
	if mounted && (m.Writable || !write) || b.isOffered(file) {
		return nil
	}
	if real, err := b.Resolve(path.Dir(file)); err == nil && mounted {
		if m, _ := b.deepestMount(real); m.Writable || b.isOffered(real) {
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
		paths = append(paths, stepd.ExpandName(b.env[variable], map[byte]string{'x': b.Options.Value("job-name")}))
	}
	for _, file := range paths {
		if !utf8.ValidString(file) {
			b.fail(fmt.Errorf("the path %q is not valid UTF-8: rename it, or convert the script with iconv", file))
		}
	}
}
