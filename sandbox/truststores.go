package sandbox

import (
	"io/fs"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"
)

// This file leads programs to an attempt's CAs from the places where they look without a variable.
// The CAs themselves stay among the secrets, so no save or commit has them. Without such a secret, a
// program finds its usual CAs.

// The names of the secrets that hold CAs.
const (
	CABundleSecret       = ".egress-ca.pem"
	JavaTrustStoreSecret = ".egress-ca.p12"
	ChromiumPolicySecret = ".egress-chromium.json"
)

// linkedSecrets are those that an image links to. One that a sandbox lacks is an empty directory, which
// Java and Chromium ignore. A dangling link would fail a copy of its directory.
var linkedSecrets = []string{JavaTrustStoreSecret, ChromiumPolicySecret}

// chromiumPolicyDirs are below /etc, for Chromium, Chrome and Chrome for Testing.
var chromiumPolicyDirs = []string{"chromium/policies/managed", "opt/chrome/policies/managed", "opt/chrome_for_testing/policies/managed"}

// chromiumPolicyName sorts first, so that a policy of the user's wins.
const chromiumPolicyName = "00-holdfast.json"

// javaHomes are where images have Java.
var javaHomes = []string{
	"usr/lib/jvm/*", "usr/lib64/jvm/*", "usr/java/*", "usr/local/*jdk*", "opt/*", "opt/java/*", "opt/conda/lib/jvm", "root/.sdkman/candidates/java/*",
}

// nodeTrustStores maps the files of a node's /etc to the secrets that cover them.
var nodeTrustStores = [][2]string{
	{"/etc/ssl/certs/ca-certificates.crt", CABundleSecret},
	{"/etc/ssl/certs/java/cacerts", JavaTrustStoreSecret},
	{"/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", CABundleSecret},
	{"/etc/pki/ca-trust/extracted/java/cacerts", JavaTrustStoreSecret},
}

// LinkTrustStores is part of PrepareRootFS, and changes nothing the second time. It leaves out what
// the image has something in the way of.
func LinkTrustStores(root *os.Root) {
	linkChromiumPolicies(root, "etc")
	for _, name := range linkedSecrets { // for a sandbox that has no secrets to mount there
		if placeholder := SecretsFolder[1:] + "/" + name; root.Mkdir(placeholder, 0o755) == nil {
			_ = root.Chmod(placeholder, 0o755) // otherwise only root can copy it
		}
	}
	for _, home := range javaHomes {
		for _, pattern := range []string{home + "/lib/security", home + "/jre/lib/security"} {
			dirs, _ := fs.Glob(root.FS(), pattern) // the patterns are valid
			for _, dir := range dirs {
				// Java prefers this name to cacerts, which package managers must be able to replace.
				_ = root.Symlink(SecretsFolder+"/"+JavaTrustStoreSecret, dir+"/jssecacerts")
			}
		}
	}
}

// addPlaceholders completes a directory of secrets with the linkedSecrets that it lacks.
func addPlaceholders(secrets *os.File) {
	for _, name := range linkedSecrets {
		if unix.Mkdirat(int(secrets.Fd()), name, 0o755) == nil {
			_ = unix.Fchmodat(int(secrets.Fd()), name, 0o755, 0) // otherwise only root can copy it
		}
	}
}

func linkChromiumPolicies(root *os.Root, etc string) {
	for _, dir := range chromiumPolicyDirs {
		dir = path.Join(etc, dir)
		makeReadableDir(root, dir)
		_ = root.Symlink(SecretsFolder+"/"+ChromiumPolicySecret, dir+"/"+chromiumPolicyName)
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

// coverTrustStores is for a sandbox with the node's /etc, which all such sandboxes share. A node has
// only some of the files, and a sandbox only some of the secrets.
func (s *script) coverTrustStores(mounts []mountTarget) {
	if !slices.ContainsFunc(mounts, func(m mountTarget) bool { return m.Target == SecretsFolder }) {
		return
	}
	for _, store := range nodeTrustStores {
		s.do("cover "+store[0], unix.SYS_MOUNT, SecretsFolder+"/"+store[1], store[0], "", unix.MS_BIND, "").maybe()
	}
}

// hasOwnCAs reports whether the secrets must be there before coverTrustStores.
func (s Spec) hasOwnCAs() bool {
	return slices.ContainsFunc(s.Secrets, func(secret Secret) bool { return secret.Name == JavaTrustStoreSecret })
}
