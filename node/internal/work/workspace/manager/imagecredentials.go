package manager

import (
	"archive/tar"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"holdfast/client/blob"
	"holdfast/internal/private"
	"holdfast/internal/safetar"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/workspace"
)

// This file keeps the private files of home directories out of a commit, which the whole namespace can read.

var (
	// packageTrees in a home hold installed programs, whose modes and sample keys tell nothing.
	packageTrees = []string{".local/bin", ".local/include", ".local/lib", ".cargo/registry", "go/pkg/mod"}
	// baseDirs are created for their owner alone, whatever goes into them.
	baseDirs = []string{".cache", ".config", ".local", ".local/share"}
)

const (
	maxIncluded = 64
	// The bounds of LeftOut.Names.
	maxLeftOut      = 1000
	maxLeftOutBytes = 1024 // of each
)

// LeftOut has the private files that a commit's image lacks.
type LeftOut struct {
	Names []string // of the first ones
	count int
}

// Notice is "" if nothing was left out.
func (l LeftOut) Notice() string {
	if l.count == 0 {
		return ""
	}
	return fmt.Sprintf("the image lacks %d private file(s) of a home directory: %s. --json lists up to %d. To let everybody who can run the image read one, name it with --include",
		l.count, private.List(l.Names), maxLeftOut)
}

type privacy int

const (
	public privacy = iota
	ownerOnly
	credential
)

// nameHash stands for a name, of which a save can have a million long ones.
type nameHash [sha256.Size]byte

func hashName(name string) nameHash { return sha256.Sum256([]byte(path.Join("/", name))) }

// homeFilter judges the entries of a save's root in their order, in which a directory precedes its content.
type homeFilter struct {
	homes   []string // besides /root and those in /home
	include []string
	// linked has the files whose content the image needs for another of their hard links.
	linked map[nameHash]bool

	privateDir  string // the outermost around the latest entry that only its owner may enter
	credentials map[nameHash]bool
	left        LeftOut
}

// newHomeFilter reads the save's headers. env is that of the image and then the workspace.
func newHomeFilter(save io.Reader, env, include []string) (*homeFilter, error) {
	if len(include) > maxIncluded {
		return nil, problem.InvalidAt("body.include", "has %d paths, at most %d: name their directory", len(include), maxIncluded)
	}
	f := &homeFilter{linked: map[nameHash]bool{}, credentials: map[nameHash]bool{}}
	for _, entry := range env {
		if home, ok := strings.CutPrefix(entry, "HOME="); ok && path.IsAbs(home) && path.Clean(home) != "/" {
			f.homes = append(f.homes, path.Clean(home))
		}
	}
	for _, name := range include {
		f.include = append(f.include, path.Clean(name))
	}
	unmatched := slices.Clone(f.include)
	for archive := tar.NewReader(save); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("read the save: %w", err)
		}
		name, inRoot := strings.CutPrefix(h.Name, workspace.SystemPrefix)
		if !inRoot {
			continue
		}
		h.Name = name
		unmatched = slices.DeleteFunc(unmatched, func(named string) bool { return f.names(named, path.Join("/", name)) })
		verdict := f.judge(h)
		if verdict == public && h.Typeflag == tar.TypeLink && !blob.Within(name, "tmp") {
			f.linked[hashName(strings.TrimPrefix(h.Linkname, workspace.SystemPrefix))] = true
		}
	}
	if len(unmatched) > 0 {
		return nil, problem.InvalidAt("body.include", "the workspace has not written %.200q outside /work: give its absolute path there, or a quoted one that starts with ~/", unmatched[0])
	}
	f.privateDir = ""
	return f, nil
}

// leaveOut implements images.Changes.LeaveOut.
func (f *homeFilter) leaveOut(h *tar.Header) bool {
	verdict := f.judge(h)
	if h.Typeflag == tar.TypeLink && f.credentials[hashName(h.Linkname)] {
		verdict = credential
	}
	if verdict == public || verdict == ownerOnly && f.linked[hashName(h.Name)] {
		return false
	}
	if verdict == credential {
		f.credentials[hashName(h.Name)] = true
	}
	f.left.count++
	if len(f.left.Names) < maxLeftOut {
		f.left.Names = append(f.left.Names, fmt.Sprintf("%.*s", maxLeftOutBytes, path.Join("/", h.Name)))
	}
	return true
}

// judge must get every entry, since it keeps track of their directories.
func (f *homeFilter) judge(h *tar.Header) privacy {
	name := path.Join("/", h.Name)
	inHome, isInHome := f.fromHome(name)
	othersCanRead := h.Mode&0o044 != 0
	if f.privateDir != "" && !blob.Within(name, f.privateDir) {
		f.privateDir = ""
	}
	isClosedDir := h.Typeflag == tar.TypeDir && h.Mode&0o011 == 0
	if isClosedDir && isInHome && f.privateDir == "" && !slices.Contains(baseDirs, inHome) {
		f.privateDir = name
	}
	hasContent := h.Typeflag == tar.TypeLink || h.Typeflag == tar.TypeReg && h.Size > 0
	isNamed := slices.ContainsFunc(f.include, func(named string) bool { return f.names(named, name) })
	isProgram := h.Mode&0o100 != 0 && !blob.Within(inHome, ".ssh")
	switch {
	case !hasContent || isNamed || strings.HasPrefix(path.Base(name), safetar.WhiteoutPrefix) || isInPackage(name, inHome):
		return public
	case isHomeCredential(name, othersCanRead), isInHome && private.IsStore("/", inHome):
		return credential
	case isInHome && !isProgram && (!othersCanRead || f.privateDir != ""):
		return ownerOnly
	}
	return public
}

// fromHome returns a path's rest below a home directory.
func (f *homeFilter) fromHome(name string) (string, bool) {
	for _, home := range f.homes {
		if rest, ok := strings.CutPrefix(name, home+"/"); ok {
			return rest, true
		}
	}
	if rest, ok := strings.CutPrefix(name, "/root/"); ok {
		return rest, true
	}
	if rest, ok := strings.CutPrefix(name, "/home/"); ok {
		_, rest, ok = strings.Cut(rest, "/")
		return rest, ok
	}
	return "", false
}

// names reports whether an entry of include is a path, or one of its directories.
func (f *homeFilter) names(named, name string) bool {
	if path.IsAbs(named) {
		return named == "/" || blob.Within(name, named)
	}
	inHome, ok := f.fromHome(name)
	return ok && blob.Within("~/"+inHome, named)
}

func isInPackage(name, inHome string) bool {
	return slices.ContainsFunc(packageTrees, func(tree string) bool { return blob.Within(inHome, tree) }) || private.InPackage(name)
}

// isHomeCredential reports whether a file is a credential of some home outside the system's own directories.
func isHomeCredential(name string, othersCanRead bool) bool {
	if blob.Within(name, "/etc") || blob.Within(name, "/usr") {
		return false
	}
	isLogin := path.Base(name) == ".npmrc" && !othersCanRead // a project has one too
	return isLogin || private.IsHomeStore(name)
}
