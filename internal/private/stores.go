package private

import (
	"path"
	"slices"
	"strings"
)

// stores are the ends of the paths at which well-known programs keep credentials. The
// dashboard has the same list in files.ts.
var stores = []string{
	".env", ".env.local", ".env.prod", ".env.production", ".Renviron",
	".netrc", ".git-credentials", ".pgpass", ".pypirc", ".s3cfg", ".vault-token",
	".aws/credentials", ".docker/config.json", ".kube/config", "gcloud/application_default_credentials.json",
}

// packageDirs hold other people's code, with its test keys and samples.
var packageDirs = []string{"node_modules", "site-packages"}

// IsStore reports whether a file is a well-known store of credentials. name is its path
// from dir, and both have forward slashes.
func IsStore(dir, name string) bool {
	base, full := path.Base(name), path.Join(dir, name)
	isLocalEnv := strings.HasPrefix(base, ".env.") && strings.HasSuffix(base, ".local")
	isListed := slices.ContainsFunc(stores, func(store string) bool { return strings.HasSuffix(full, "/"+store) })
	if !isListed && !isLocalEnv && !slices.Contains(sshKeys, base) {
		return false
	}
	return !slices.ContainsFunc(strings.Split(name, "/"), func(part string) bool { return slices.Contains(packageDirs, part) })
}
