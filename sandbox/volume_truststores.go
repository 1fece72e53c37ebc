package sandbox

import (
	"io/fs"
	"os"

	"holdfast/sandbox/internal/etcfiles"
	"holdfast/sandbox/internal/layout"
)

// This file leads programs to an attempt's CAs from the places where they look without a variable.
// The CAs themselves stay among the secrets, so no save or commit has them. Without such a secret, a
// program finds its usual CAs.

// The names of the secrets that hold CAs.
const (
	CABundleSecret       = layout.CABundleSecret
	JavaTrustStoreSecret = layout.JavaTrustStoreSecret
	ChromiumPolicySecret = layout.ChromiumPolicySecret
)

// linkedSecrets are those that an image links to. One that a sandbox lacks is an empty directory, which
// Java and Chromium ignore. A dangling link would fail a copy of its directory.
var linkedSecrets = []string{JavaTrustStoreSecret, ChromiumPolicySecret}

// javaHomes are where images have Java.
var javaHomes = []string{
	"usr/lib/jvm/*", "usr/lib64/jvm/*", "usr/java/*", "usr/local/*jdk*", "opt/*", "opt/java/*", "opt/conda/lib/jvm", "root/.sdkman/candidates/java/*",
}

// LinkTrustStores is part of PrepareRootFS, and changes nothing the second time. It leaves out what
// the image has something in the way of.
func LinkTrustStores(root *os.Root) {
	etcfiles.LinkChromiumPolicies(root, "etc")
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
