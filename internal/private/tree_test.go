package private

import (
	"crypto/sha1"
	"io"
	"io/fs"
	"strings"
	"testing"
)

func treeOf(files map[string]string) *Tree {
	return NewTree(func(name string) (io.ReadCloser, error) {
		text, found := files[name]
		if !found {
			return nil, fs.ErrNotExist
		}
		return io.NopCloser(strings.NewReader(text)), nil
	})
}

func TestListOfCredentials(t *testing.T) {
	for want, names := range map[bool][]string{
		true: {
			".env", "a/.env.development", ".env.example.local", ".envrc", ".npmrc", "a/service-account.json", "id_rsa",
			"a/.aws/credentials", ".config/gh/hosts.yml", ".aws/sso/cache/a.json",
		},
		false: {".env.example", ".env.d.ts", ".environment", "a.env", "id_rsa.pub", "my.netrc", "credentials", "node_modules/a/.env", ".git/config"},
	} {
		for _, name := range names {
			if treeOf(map[string]string{name: "x"}).HasCredentials(name) != want {
				t.Errorf("%s: want %t", name, want)
			}
			if treeOf(map[string]string{name: ""}).HasCredentials(name) {
				t.Errorf("%s counts although it is empty", name)
			}
		}
	}
}

func TestGitConfigCountsOnlyWithALogin(t *testing.T) {
	for text, want := range map[string]bool{
		"url = https://ann:secret@example.test/a":                      true,
		"url = https://" + strings.Repeat("t", 40) + "@example.test/a": true,
		"extraHeader = AUTHORIZATION: basic eDp5":                      true, // as a CI checkout writes it
		"url = https://ann@example.test/a":                             false,
		"url = https://example.test:8443/a@b":                          false,
		"url = git@example.test:a":                                     false,
		"url = ssh://git@example.test:22/a":                            false,
	} {
		for _, name := range []string{".git/config", "a/.git/modules/b/config"} {
			if treeOf(map[string]string{name: text}).HasCredentials(name) != want {
				t.Errorf("%s in %s: want %t", text, name, want)
			}
		}
	}
}

func TestTrackedFileIsFoundAnywhereInTheIndex(t *testing.T) {
	id := sha1.Sum([]byte("blob 3\x00A=1"))
	for _, offset := range []int{0, 64<<10 - 7, 200_000} {
		tree := treeOf(map[string]string{".git/index": strings.Repeat("-", offset) + string(id[:]), "a/.env": "A=1", "b/.env": "A=2"})
		if tree.HasCredentials("a/.env") || !tree.HasCredentials("b/.env") {
			t.Errorf("with its ID at %d, the tracked file must pass, and only that", offset)
		}
	}
}

func TestListedFileThatCannotBeReadCounts(t *testing.T) {
	for err, want := range map[error]bool{fs.ErrPermission: true, fs.ErrNotExist: false} {
		tree := NewTree(func(string) (io.ReadCloser, error) { return nil, err })
		if tree.HasCredentials(".env") != want {
			t.Errorf("with %q: want %t", err, want)
		}
	}
}
