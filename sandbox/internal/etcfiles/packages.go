package etcfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"holdfast/sandbox/internal/changes"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/packaged"
)

// This file adds to a sandbox's /etc what the host's packages ship there, and what its operator names.

// etcOfMachine describes how the host boots and how people log in to it. In a sandbox it would
// be useless, or change the PATH of login shells and the time zone from one node to the next.
var etcOfMachine = []string{"systemd", "init.d", "rc?.d", "cron*", "pam.d", "ssh", "profile", "profile.d", "bash.bashrc", "bashrc", "localtime"}

// isOwnEtc reports whether the launcher provides an entry of /etc.
func isOwnEtc(name string) bool {
	return layout.EtcFiles[name] != "" || name == "mtab" || slices.Contains(layout.EtcShared, name)
}

func isMachineEtc(name string) bool {
	return slices.ContainsFunc(etcOfMachine, func(pattern string) bool {
		matches, _ := path.Match(pattern, name) // the patterns are valid
		return matches
	})
}

// Valid checks the paths of Config.Etc.
func Valid(paths []string) error {
	for _, p := range paths {
		name, inEtc := strings.CutPrefix(path.Clean(p), "/etc/")
		if !inEtc {
			return fmt.Errorf("%q: want a path below /etc, such as /etc/R", p)
		}
		if top, _, _ := strings.Cut(name, "/"); isOwnEtc(top) {
			return fmt.Errorf("%q: every sandbox has its own /etc/%s", p, top)
		}
	}
	return nil
}

// lastPackaged saves asking the package manager again for each launcher and each new certificate.
var lastPackaged struct {
	sync.Mutex
	version changes.Version
	files   packaged.Files
}

func packagedFiles(root string) (packaged.Files, error) {
	lastPackaged.Lock()
	defer lastPackaged.Unlock()
	version := changes.VersionOf(packaged.Database(root))
	if version != lastPackaged.version {
		files, err := packaged.List(root)
		if err != nil {
			return nil, err
		}
		lastPackaged.version = version
		lastPackaged.files = files
	}
	return lastPackaged.files, nil
}

// copyPackaged copies the files that still have their package's content, and the links that
// lead to such files or into the system directories. It leaves alone what is there already.
func copyPackaged(from, to string, files packaged.Files) error {
	if len(files) == 0 {
		return nil
	}
	return fs.WalkDir(os.DirFS(from), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil // closed to others, or gone
		}
		source, target := filepath.Join(from, name), filepath.Join(to, name)
		leftOut := isOwnEtc(name) || isMachineEtc(name)
		switch {
		case leftOut && e.IsDir():
			return fs.SkipDir
		case leftOut:
		case e.Type() == fs.ModeSymlink:
			if link, err := os.Readlink(source); err == nil && leadsToPackage(name, link, files) {
				return addFile(target, func() error { return os.Symlink(link, target) })
			}
		case e.Type().IsRegular() && files[name] != "":
			info, err := e.Info()
			if err != nil || info.Size() > MaxCopiedBytes {
				return nil
			}
			if content, err := os.ReadFile(source); err == nil && files[name].Matches(content) {
				return addFile(target, func() error { return os.WriteFile(target, content, readOnlyMode(info)) })
			}
		}
		return nil
	})
}

func leadsToPackage(name, link string, files packaged.Files) bool {
	if !path.IsAbs(link) {
		link = path.Join("/etc", path.Dir(name), link)
	}
	if name, inEtc := strings.CutPrefix(link, "/etc/"); inEtc {
		return files[name] != "" || linux.Within(name, "alternatives")
	}
	return slices.ContainsFunc(layout.SystemDirs, func(dir string) bool { return linux.Within(link, dir) })
}

// addFile makes the parents of a file and calls create, unless the file exists.
func addFile(name string, create func() error) error {
	if _, err := os.Lstat(name); err == nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return create()
}

// addTimeZone names UTC, unless the operator has chosen the host's zone. R does not assume it.
func addTimeZone(etc string) error {
	link := filepath.Join(etc, "localtime")
	return addFile(link, func() error { return os.Symlink("/usr/share/zoneinfo/Etc/UTC", link) })
}

// slurmProfile leaves PATH alone, unlike a host's /etc/profile. Other tasks' login shells read no profile.d.
const slurmProfile = `if [ -n "${SLURM_JOB_ID-}" ]; then
  for holdfast_file in /etc/profile.d/*.sh; do
    if [ -r "$holdfast_file" ]; then . "$holdfast_file"; fi
  done
  unset holdfast_file
fi
`

// addProfile has login shells read what the operator offers of profile.d.
func addProfile(etc string) error {
	if _, err := os.Stat(filepath.Join(etc, "profile.d")); err != nil {
		return nil
	}
	name := filepath.Join(etc, "profile")
	return addFile(name, func() error { return os.WriteFile(name, []byte(slurmProfile), 0o444) })
}

func readOnlyMode(info fs.FileInfo) fs.FileMode { return 0o444 | info.Mode()&0o111 }

// copyNamed copies what every user may read of the paths in Config.Etc, as far as it can.
func copyNamed(from, to string, paths []string) error {
	const maxFiles, maxBytes = 16 << 10, 64 << 20 // for each path
	var errs []error
	for _, p := range paths {
		name := strings.TrimPrefix(path.Clean(p), "/etc")
		file, err := os.Open(from + name)
		if err == nil {
			file.Close()
			err = os.MkdirAll(filepath.Dir(to+name), 0o755)
		}
		if err == nil {
			err = copyReadable(from+name, to+name, maxFiles, maxBytes)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("sandbox.etc: every user must be able to read %s, which may have %d MiB in %d files: %w", p, maxBytes>>20, maxFiles, err))
		}
	}
	return errors.Join(errs...)
}
