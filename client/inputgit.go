package client

import (
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
)

const (
	maxTrackedBytes  = 1 << 20   // a store of credentials is small
	maxGitIndexBytes = 256 << 20 // enough for two million files
)

// isInUploadedRepository reports whether a git repository in dir has a file's content, and is uploaded too.
// Leaving the file out would then hide nothing. Projects commit such files as fixtures and defaults.
//
// It does not run git, because a repository's configuration can name programs for git to run.
func isInUploadedRepository(dir, name string, list *ignoreList) bool {
	content := readRegular(filepath.Join(dir, name), maxTrackedBytes)
	if content == nil {
		return false
	}
	object := append(fmt.Appendf(nil, "blob %d\x00", len(content)), content...)
	idSHA1, idSHA256 := sha1.Sum(object), sha256.Sum256(object)
	for parent := name; parent != "."; {
		parent = path.Dir(parent)
		repository := path.Join(parent, ".git")
		info, err := os.Lstat(filepath.Join(dir, repository))
		if err != nil || !info.IsDir() || list.ignores(repository+"/objects/pack", false) {
			continue
		}
		// Every version of the index has the raw object ID of each tracked file. See gitformat-index(5).
		index := readRegular(filepath.Join(dir, repository, "index"), maxGitIndexBytes)
		if bytes.Contains(index, idSHA1[:]) || bytes.Contains(index, idSHA256[:]) {
			return true
		}
	}
	return false
}

// includeTrackedDotenv ends the default that leaves out a program's .env, if that would hide nothing.
func (l *ignoreList) includeTrackedDotenv(dir string) {
	if isInUploadedRepository(dir, dotenv, l) && hasProgramsVariables(filepath.Join(dir, dotenv)) {
		l.withDefault = l.own
	}
}

// readRegular returns nil for a file that cannot be read, is too large, or is not regular.
func readRegular(file string, maxBytes int64) []byte {
	info, err := os.Lstat(file)
	if err != nil || !info.Mode().IsRegular() || info.Size() > maxBytes {
		return nil
	}
	f, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, maxBytes))
	if err != nil {
		return nil
	}
	return content
}
