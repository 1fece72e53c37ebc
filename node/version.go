package node

import (
	"os"
	"path/filepath"
	"runtime/debug"

	"holdfast/sandbox"
)

// releaseVersion is set at link time by the Makefile.
var releaseVersion string

// clientSHA256 is that of the holdfast-client of this build. It is set at link time by .ci/build.
var clientSHA256 string

// clientProgram says where the supervisor of Slurm jobs may be. A binary that was built alone has none.
func clientProgram() sandbox.ClientProgram {
	self, err := os.Executable()
	if err != nil || clientSHA256 == "" {
		return sandbox.ClientProgram{}
	}
	return sandbox.ClientProgram{Path: filepath.Join(filepath.Dir(self), "holdfast-client"), SHA256: clientSHA256}
}

// Version is the release or, between releases, the commit of this binary.
func Version() string {
	if releaseVersion != "" {
		return releaseVersion
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	revision, dirty := "", ""
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			revision = s.Value[:min(12, len(s.Value))]
		case "vcs.modified":
			if s.Value == "true" {
				dirty = "-dirty"
			}
		}
	}
	if revision == "" {
		return "devel"
	}
	return "devel-" + revision + dirty
}
