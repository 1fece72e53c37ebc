package manager

import (
	"archive/tar"
	"maps"
	"path"
	"slices"
	"strings"

	"holdfast/client/private"
)

// homeCredentials are the files in a home directory that common programs write only to keep a key or a sign-in.
var homeCredentials = []string{
	".ssh/id_rsa", ".ssh/id_dsa", ".ssh/id_ecdsa", ".ssh/id_ed25519", ".git-credentials", ".netrc", ".pgpass", ".pypirc",
	".aws/credentials", ".config/gcloud/application_default_credentials.json", ".config/gh/hosts.yml",
	".cache/huggingface/token", ".cargo/credentials.toml", ".claude/.credentials.json", ".codex/auth.json",
}

// maxCredentialFiles keeps the warning short enough for a header.
const maxCredentialFiles = 5

// credentialFiles is the set of homeCredentials that a commit has put into an image.
type credentialFiles map[string]bool

func (found credentialFiles) check(h *tar.Header) {
	name := path.Join("/", h.Name)
	inHome, ok := strings.CutPrefix(name, "/root/")
	if rest, isUsers := strings.CutPrefix(name, "/home/"); isUsers {
		_, inHome, ok = strings.Cut(rest, "/")
	}
	isCredential := ok && h.Size > 0 && slices.Contains(homeCredentials, inHome)
	if isCredential && len(found) < maxCredentialFiles {
		found[name] = true
	}
}

func (found credentialFiles) warning() string {
	if len(found) == 0 {
		return ""
	}
	return "the image has " + private.List(slices.Collect(maps.Keys(found))) + ", which everybody who can run it can read: " +
		"unless that is meant, delete the image with 'holdfast image delete', remove those files and commit again"
}
