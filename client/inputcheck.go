package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client/blob"
	"holdfast/internal/lazyregexp"
	"holdfast/internal/private"
	"holdfast/internal/textfile"
)

// This file refuses an input directory that would reach its task with a part missing, or
// show credentials to others.

const workDir = "/work"

// systemPaths are in every sandbox, or belong to its image.
var systemPaths = []string{
	"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/dev", "/proc", "/sys", "/run/secrets",
	"/etc/alternatives", "/etc/ssl", "/etc/pki", "/etc/hosts", "/etc/resolv.conf", "/etc/localtime",
	"/etc/passwd", "/etc/group", "/etc/os-release",
}

// systemDirs are in every sandbox too, but without this machine's files.
var systemDirs = []string{"/", "/etc", "/tmp", "/var/tmp"}

// programStarts are the first bytes of scripts, and of the programs of Linux, macOS and Windows.
var programStarts = []string{"#!", "\x7fELF", "\xcf\xfa\xed\xfe", "\xca\xfe\xba\xbe", "MZ\x90\x00"}

var ownEnvLine = lazyregexp.New(`^\s*($|#|(export\s+)?HOLDFAST_)`)

// findings are the entries of a directory that may be a reason to refuse it.
type findings struct {
	dotenv      bool     // its own is left out, and the user has not said so
	keys        []string // other stores about which the user has said nothing, and that even a task gets only on request
	credentials []string // the rest of those
	links       []dataLink

	environments []string // the names of its virtual environments
	hasGitFile   bool     // its .git is a file, as in a worktree
}

// dataLink leads out of its directory, to something that exists here and is no program.
type dataLink struct{ name, target string }

func (f *findings) noteFile(dir, name string, follow bool, tree *private.Tree, list *ignoreList) {
	f.noteCheckout(name, list)
	if !private.MayHoldCredentials(filepath.ToSlash(dir), name) || list.decides(name) {
		return
	}
	file := filepath.Join(dir, name)
	if name == dotenv {
		f.dotenv = list.ignores(dotenv, false) && hasProgramsVariables(file)
		return
	}
	if info, err := os.Lstat(file); err != nil || !follow && !info.Mode().IsRegular() {
		return
	}
	switch {
	case private.IsEnv(name) && hasToken(file):
		f.keys = append(f.keys, name)
	case !tree.HasCredentials(name):
	case private.IsKey(filepath.ToSlash(file)):
		f.keys = append(f.keys, name)
	default:
		f.credentials = append(f.credentials, name)
	}
}

// readEnv fails for all but a regular file, since reading a FIFO could block.
func readEnv(file string) ([]byte, error) {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return nil, cmp.Or(err, os.ErrInvalid)
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(textfile.NewReader(f), textfile.MaxSize))
}

func hasToken(file string) bool {
	text, _ := readEnv(file) // the upload reports what cannot be read
	return private.HasToken(text)
}

// hasProgramsVariables is false for a .env that is holdfast's own.
func hasProgramsVariables(file string) bool {
	if info, err := os.Stat(file); err != nil || info.IsDir() {
		return false
	}
	text, err := readEnv(file)
	if private.HasToken(text) {
		return false
	}
	return err != nil || slices.ContainsFunc(bytes.Split(text, []byte("\n")), func(line []byte) bool { return !ownEnvLine().Match(line) })
}

func (f *findings) noteLink(dir, name, target string) {
	file := filepath.Join(dir, name)
	info, err := os.Stat(file)
	if err == nil && (info.IsDir() || info.Mode().IsRegular() && !isProgram(file)) {
		f.links = append(f.links, dataLink{name, target})
	}
}

// isProgram goes by the content, because some file systems mark every file as executable.
func isProgram(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer f.Close()
	start, _ := io.ReadAll(io.LimitReader(f, 4)) // what cannot be read counts as data
	return slices.ContainsFunc(programStarts, func(magic string) bool { return bytes.HasPrefix(start, []byte(magic)) })
}

// checkDirectories checks some inputs of a step: its own, or those of one item.
func (u *inputUpload) checkDirectories(ctx context.Context, step uploadStep, inputs []Input) error {
	for i, in := range inputs {
		p, local := u.pending[&inputs[i]]
		if !local {
			continue
		}
		found, ignoreFile := p.content.found, filepath.Join(p.content.local, IgnoreFile)
		provides := func(name string) bool { return u.provides(step.spec.Inputs, name) || u.provides(inputs, name) }
		if !in.Declared && found.dotenv && !provides(path.Join(p.to.Name, dotenv)) {
			return fmt.Errorf(`input %q has a .env, which its programs may need, but which others could read: add the line ".env" to %s to leave it out, or "!.env" to upload it`, in.Path, ignoreFile)
		}
		if !in.Declared {
			if err := u.checkCredentials(ctx, in.Path, found, ignoreFile); err != nil {
				return err
			}
		}
		for _, link := range found.links {
			if !step.linkWorks(path.Join(p.to.Name, link.name), link.target, provides) {
				return fmt.Errorf("input %q: the link %.200q leads to %.200q, which the task will not have: upload its target with --follow-links (follow_links), or list the link in %s", in.Path, link.name, link.target, ignoreFile)
			}
		}
	}
	return nil
}

func (u *inputUpload) checkCredentials(ctx context.Context, input string, found findings, ignoreFile string) error {
	if len(found.credentials) > 0 {
		isPrivate, err := u.staysPrivate(ctx)
		if err != nil {
			return err
		}
		if !isPrivate {
			return fmt.Errorf("input %q has files that usually hold credentials, which others could read: %s", input, private.Advice(slices.Concat(found.keys, found.credentials), ignoreFile))
		}
	}
	if len(found.keys) > 0 {
		return fmt.Errorf("input %q has files that usually hold your keys or your holdfast token: %s", input, private.Advice(found.keys, ignoreFile))
	}
	return nil
}

// staysPrivate reports whether only their owner and admins will be able to read the inputs.
func (u *inputUpload) staysPrivate(ctx context.Context) (bool, error) {
	if !u.ForTasks {
		return false, nil
	}
	limits, err := u.clusterLimits(ctx)
	return limits.Private, err
}

// clusterLimits asks the cluster once.
func (u *inputUpload) clusterLimits(ctx context.Context) (InputLimits, error) {
	if u.limits == nil {
		limits, err := u.transfer.client.inputLimits(ctx)
		if err != nil {
			return InputLimits{}, err
		}
		u.limits = cmp.Or(limits, new(InputLimits))
	}
	return *u.limits, nil
}

// provides reports whether some inputs may have a path of the working directory.
func (u *inputUpload) provides(inputs []Input, name string) bool {
	for i, in := range inputs {
		p, local := u.pending[&inputs[i]]
		if !local {
			if blob.Within(name, remoteName(in)) {
				return true
			}
			continue
		}
		rest, inside := strings.CutPrefix(name, p.to.Name+"/")
		if p.to.Name == "." {
			rest, inside = name, true
		}
		switch {
		case name == p.to.Name || blob.Within(p.to.Name, name) || inside && in.Archive:
			return true
		case !inside || rest == dotenv && p.content.found.dotenv:
			continue
		}
		if _, err := os.Lstat(filepath.Join(p.content.local, rest)); err == nil {
			return true
		}
	}
	return false
}

// remoteName returns the place of an input that is not uploaded now.
func remoteName(in Input) string {
	if in.Name == "" && in.URL != "" {
		address, _, _ := strings.Cut(in.URL, "#")
		address, _, _ = strings.Cut(address, "?")
		return path.Base(address)
	}
	return path.Clean(in.Name)
}

func mountTargets(spec *TaskSpec) (targets []string) {
	for _, m := range spec.Mounts {
		targets = append(targets, path.Clean(cmp.Or(m.Target, m.Source)))
	}
	for _, v := range spec.Volumes {
		targets = append(targets, path.Clean(v.Target))
	}
	return targets
}

// linkWorks reports whether the task may have the target of a link in its working directory, or needs none.
func (s uploadStep) linkWorks(name, target string, provides func(string) bool) bool {
	isOnWayToOutput := slices.ContainsFunc(s.spec.Outputs, func(output string) bool { return blob.Within(path.Clean(output), name) })
	if isOnWayToOutput { // the node puts the output in its place
		return true
	}
	if !path.IsAbs(target) {
		target = path.Join(workDir, path.Dir(name), target)
	}
	target = path.Clean(target)
	present := slices.Concat(systemPaths, mountTargets(s.spec))
	for _, from := range s.inputsFrom {
		_, dir, _ := strings.Cut(from, ":")
		present = append(present, path.Join(workDir, dir))
	}
	if s.spec.FilesFrom != "" {
		present = append(present, workDir)
	}
	if s.spec.Image != "" {
		present = append(present, "/opt", "/etc")
	}
	if slices.ContainsFunc(present, func(dir string) bool { return blob.Within(target, path.Clean(dir)) }) {
		return true
	}
	inWork, inside := strings.CutPrefix(target, workDir+"/")
	return target == workDir || slices.Contains(systemDirs, target) || inside && provides(inWork)
}
