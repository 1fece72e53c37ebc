// Package packaged asks a host's package manager what it has put into /etc.
//
// A file whose content is still that of its package tells nothing about the host but that
// the package is installed. One that was edited or generated may hold a secret.
package packaged

import (
	"context"
	"crypto/md5"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

const dpkgStatus = "/var/lib/dpkg/status"

// Database returns the file below a root that changes with every installation, or "".
func Database(root string) string {
	for _, name := range []string{dpkgStatus, "/usr/lib/sysimage/rpm/rpmdb.sqlite", "/var/lib/rpm/rpmdb.sqlite"} {
		if _, err := os.Stat(root + name); err == nil {
			return root + name
		}
	}
	return ""
}

// Digest is the MD5 or SHA-256 of a file as its package ships it, in hex.
type Digest string

// Matches reports whether content is the package's.
func (d Digest) Matches(content []byte) bool {
	if len(d) == 2*md5.Size {
		return string(d) == fmt.Sprintf("%x", md5.Sum(content))
	}
	return string(d) == fmt.Sprintf("%x", sha256.Sum256(content))
}

// Files has the digests of packages' files, by their paths relative to /etc.
type Files map[string]Digest

func (f Files) add(path, digest string) {
	if name, ok := strings.CutPrefix(path, "/etc/"); ok && filepath.IsLocal(name) {
		f[name] = Digest(digest)
	}
}

// List returns the files of the system at root, which is "" for the host's own.
func List(root string) (Files, error) {
	const timeout = time.Minute
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	files := Files{}
	var query *exec.Cmd
	switch Database(root) {
	case "":
		return files, nil
	case root + dpkgStatus:
		files.addTemplates(root)
		query = exec.CommandContext(ctx, "/usr/bin/dpkg-query", "--admindir="+filepath.Dir(root+dpkgStatus), "--show", `--showformat=${Conffiles}\n`)
	default:
		query = exec.CommandContext(ctx, "/usr/bin/rpm", "--root="+root+"/", "--query", "--all", `--queryformat=[%{FILENAMES} %{FILEDIGESTS}\n]`)
	}
	out, err := query.Output()
	if err != nil {
		return files, fmt.Errorf("list the packages' files with %s: %w", query.Path, err)
	}
	eachPair(out, files.add)
	return files, nil
}

// addTemplates adds what Debian's ucf has copied from a package's file. A script may have filled in
// a password, so what it gave ucf counts only if the package presents that as a part of /usr.
func (f Files) addTemplates(root string) {
	read := func(name string) []byte {
		text, _ := os.ReadFile(name) // what cannot be read vouches for nothing
		return text
	}
	digests := map[string]string{}
	eachPair(read(root+"/var/lib/ucf/hashfile"), func(digest, path string) { digests[path] = digest })
	if len(digests) == 0 {
		return
	}
	// The template need not be in the package that installs it.
	shipped := map[string]bool{}
	for _, digest := range digests {
		shipped[digest] = false
	}
	lists, _ := filepath.Glob(root + "/var/lib/dpkg/info/*.md5sums")
	for _, list := range lists {
		for line := range strings.Lines(string(read(list))) {
			digest, _, _ := strings.Cut(line, " ")
			if _, wanted := shipped[digest]; wanted {
				shipped[digest] = true
			}
		}
	}
	eachPair(read(root+"/var/lib/ucf/registry"), func(owner, path string) {
		if linksTo(root, read(root+"/var/lib/dpkg/info/"+owner+".list"), path) {
			f.add(path, digests[path])
		}
	})
	for path, digest := range digests {
		if shipped[digest] {
			f.add(path, digest)
		}
	}
}

// linksTo reports whether a package's list has a link in /usr/lib to a file of the same name.
func linksTo(root string, list []byte, path string) bool {
	for name := range strings.SplitSeq(string(list), "\n") {
		if !strings.HasPrefix(name, "/usr/lib/") || filepath.Base(name) != filepath.Base(path) {
			continue
		}
		if target, _ := os.Readlink(root + name); target == path {
			return true
		}
	}
	return false
}

// eachPair calls f with the first two words of each line.
func eachPair(text []byte, f func(first, second string)) {
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) >= 2 {
			f(words[0], words[1])
		}
	}
}
