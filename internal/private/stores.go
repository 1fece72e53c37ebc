package private

import (
	_ "embed"
	"encoding/json"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/moby/patternmatcher"
)

// storesJSON is the one list of credentials. The dashboard imports it too.
//
//go:embed stores.json
var storesJSON []byte

type storeList struct {
	// Env matches the names of files with a program's variables, and EnvSample those that only show their form.
	Env, EnvSample *regexp.Regexp
	// GitConfig matches the path of a repository's configuration.
	GitConfig *regexp.Regexp
	// Token is the pattern of a holdfast token in a line, and GitLogin that of a login in a GitConfig, in any case.
	Token, GitLogin string
	// PackageDirs hold other people's code, with its test keys and samples.
	PackageDirs []string

	// The others are the ends of paths. SSHKeys and Keys are refused even in a task's inputs.
	SSHKeys, Keys, Project []string
	// Home has the files and directories that are written only in a home directory.
	Home []string

	token, gitLogin *regexp.Regexp
}

var stores = sync.OnceValue(func() *storeList {
	list := new(storeList)
	if err := json.Unmarshal(storesJSON, list); err != nil {
		panic(err)
	}
	list.token = regexp.MustCompile("(?m)" + list.Token)
	list.gitLogin = regexp.MustCompile("(?i)" + list.GitLogin)
	return list
})

func endsWithAny(file string, ends []string) bool {
	return slices.ContainsFunc(ends, func(end string) bool {
		dir, found := strings.CutSuffix(file, end)
		return found && (dir == "" || strings.HasSuffix(dir, "/"))
	})
}

// InPackage reports whether a path leads through a directory of installed packages.
func InPackage(name string) bool {
	for part := range strings.SplitSeq(name, "/") {
		if slices.Contains(stores().PackageDirs, part) {
			return true
		}
	}
	return false
}

// IsEnv reports whether a path is that of a file such as .env, .env.local or .envrc.
func IsEnv(file string) bool {
	base := path.Base(file)
	return stores().Env.MatchString(base) && !stores().EnvSample.MatchString(base)
}

// IsKey reports whether a path is that of a store which even a task's input has only on request.
func IsKey(file string) bool {
	return endsWithAny(file, stores().Keys) || endsWithAny(file, stores().SSHKeys)
}

// IsHomeStore reports whether an absolute path is that of a store which only home directories have.
func IsHomeStore(file string) bool {
	hasHiddenPart := strings.Contains(file, "/.") // spares most paths the search
	return hasHiddenPart && slices.ContainsFunc(stores().Home, func(known string) bool { return strings.Contains(file+"/", "/"+known+"/") })
}

// IsStore reports whether a file is a well-known store of credentials. name is its path
// from dir, and both have forward slashes.
func IsStore(dir, name string) bool {
	file := path.Join(dir, name)
	isListed := IsEnv(file) || IsKey(file) || endsWithAny(file, stores().Project) || IsHomeStore(file)
	return isListed && !InPackage(name)
}

// MayHoldCredentials is IsStore, but also true for a git configuration, where only the content tells.
func MayHoldCredentials(dir, name string) bool {
	return IsStore(dir, name) || isGitConfig(path.Join(dir, name))
}

func isGitConfig(file string) bool {
	return strings.HasPrefix(path.Base(file), "config") && stores().GitConfig.MatchString(file)
}

// HasToken reports whether a text has a token of holdfast.
func HasToken(text []byte) bool { return stores().token.Match(text) }

// Decides reports whether the valid patterns of an ignore file leave a file out, or ask for it. An
// exception for its directory, as in "*" and "!src", says nothing about the file.
func Decides(patterns *patternmatcher.PatternMatcher, name string) bool {
	if ignored, _ := patterns.MatchesOrParentMatches(name); ignored {
		return true
	}
	return slices.ContainsFunc(patterns.Patterns(), func(p *patternmatcher.Pattern) bool {
		matches := func(name string) bool {
			match, _ := patternmatcher.MatchesOrParentMatches(name, []string{p.String()})
			return match
		}
		return p.Exclusion() && matches(name) && (path.Dir(name) == "." || !matches(path.Dir(name)))
	})
}
