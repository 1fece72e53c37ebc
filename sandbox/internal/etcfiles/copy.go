package etcfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
)

// etcCopied are the parts of the host's /etc that programs below /usr need, and that hold no
// credentials even where they are generated or edited. They are copied: another mount would cost
// every sandbox, a few hundred KiB cost the launcher once.
var etcCopied = []string{
	"services", "mime.types", "fonts", "chromium.d", "matplotlibrc",
	"os-release", "debian_version", "protocols", "papersize", "texmf/web2c",
	// Debian and Ubuntu
	"java-*-openjdk", "maven/m2.conf", "maven/logging", "ssl/openssl.cnf", "ssl/certs/ca-certificates.crt", "ssl/certs/java/cacerts",
	// RHEL and Fedora
	"java/*", "crypto-policies/back-ends", "pki/tls/openssl.cnf",
	"pki/ca-trust/extracted/*/*bundle*", "pki/ca-trust/extracted/java/cacerts",
}

// etcLinks are copied only if they are symbolic links. Those lead to public CA
// certificates; a regular file beside them may be the host's own, with its key.
var etcLinks = []string{"ssl/cert.pem", "ssl/certs/*", "pki/tls/cert.pem", "pki/tls/certs/*", "pki/java/cacerts"}

// LibraryCache is copied whatever its size. A mount would keep the file that ldconfig has replaced.
const LibraryCache = "ld.so.cache"

// copyEtc copies whatever the host has of LibraryCache, etcCopied and etcLinks.
func copyEtc(from, to string) error {
	if cache, err := os.ReadFile(filepath.Join(from, LibraryCache)); err == nil {
		if err := os.WriteFile(filepath.Join(to, LibraryCache), cache, 0o444); err != nil {
			return err
		}
	}
	for _, pattern := range slices.Concat(etcCopied, etcLinks) {
		names, err := fs.Glob(os.DirFS(from), pattern)
		if err != nil {
			return err
		}
		linksOnly := slices.Contains(etcLinks, pattern)
		for _, name := range names {
			source, target := filepath.Join(from, name), filepath.Join(to, name)
			if st, err := os.Lstat(source); err != nil || linksOnly && st.Mode()&fs.ModeSymlink == 0 {
				continue
			}
			if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
				return err
			}
			if err := copySmall(source, target); err != nil {
				return err
			}
		}
	}
	return linux.WithRoot(to, func(root *os.Root) error {
		LinkChromiumPolicies(root, ".")
		return nil
	})
}

// A folder that holds more is not what it is taken for, and is left out.
const (
	MaxCopiedBytes = 1 << 20
	maxCopiedFiles = 512
)

var errTooMuch = errors.New("too much to copy")

// copySmall copies what everybody may read of a folder, or nothing of one that is
// large. The launcher is nobody on the host: what is not for everybody it cannot
// open. Links are copied as they are, and lead into the sandbox's own root.
func copySmall(from, to string) error {
	err := copyReadable(from, to, maxCopiedFiles, MaxCopiedBytes)
	if errors.Is(err, errTooMuch) {
		return os.RemoveAll(to)
	}
	return err
}

// copyReadable leaves alone what is there already.
func copyReadable(from, to string, files int, left int64) error {
	err := filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if files--; files < 0 {
			return errTooMuch
		}
		if err != nil {
			return nil // closed to others, or gone
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		target := filepath.Join(to, rel)
		if _, err := os.Lstat(target); err == nil {
			return nil
		}
		switch {
		case e.IsDir():
			return os.Mkdir(target, 0o755)
		case e.Type()&fs.ModeSymlink != 0:
			link, err := os.Readlink(path)
			if err != nil {
				return nil
			}
			return os.Symlink(link, target)
		case !e.Type().IsRegular():
			return nil
		}
		info, err := e.Info()
		if err != nil {
			return nil
		}
		if left -= info.Size(); left < 0 {
			return errTooMuch
		}
		b, err := os.ReadFile(path)
		if err != nil {
			return nil
		}
		return os.WriteFile(target, b, readOnlyMode(info))
	})
	if err != nil {
		return fmt.Errorf("copy %s: %w", from, err)
	}
	return nil
}

// LinkChromiumPolicies links Chromium's policy directories below etc to the secret with a task's CAs.
func LinkChromiumPolicies(root *os.Root, etc string) {
	for _, dir := range chromiumPolicyDirs {
		dir = path.Join(etc, dir)
		makeReadableDir(root, dir)
		_ = root.Symlink(layout.SecretsFolder+"/"+layout.ChromiumPolicySecret, dir+"/"+chromiumPolicyName)
	}
}

// makeReadableDir ignores the umask, and leaves existing directories as they are.
func makeReadableDir(root *os.Root, dir string) {
	if dir == "." {
		return
	}
	makeReadableDir(root, path.Dir(dir))
	if root.Mkdir(dir, 0o755) == nil {
		_ = root.Chmod(dir, 0o755) // otherwise only root finds the link
	}
}

// chromiumPolicyDirs are below /etc, for Chromium, Chrome and Chrome for Testing.
var chromiumPolicyDirs = []string{"chromium/policies/managed", "opt/chrome/policies/managed", "opt/chrome_for_testing/policies/managed"}

// chromiumPolicyName sorts first, so that a policy of the user's wins.
const chromiumPolicyName = "00-holdfast.json"
