package main

import (
	"cmp"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

// releaseVersion is set at link time by the Makefile.
var releaseVersion string

// build is what the Go toolchain noted about this binary.
type build struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Time     string `json:"time,omitempty"`
	Modified bool   `json:"modified,omitempty"`
	Go       string `json:"go"`
	Platform string `json:"platform"`

	FeatureLevel int `json:"feature_level,omitempty"`
}

func buildInfo() build {
	b := build{Version: "unknown", Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH, FeatureLevel: supportedLevel()}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	b.Version = cmp.Or(releaseVersion, info.Main.Version)
	if b.Version == "" || b.Version == "(devel)" {
		b.Version = "devel"
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Revision = s.Value
		case "vcs.time":
			b.Time = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

// ownVersion spares a stamped binary the parsing of its list of modules.
func ownVersion() string {
	if releaseVersion != "" {
		return releaseVersion
	}
	return buildInfo().Version
}

func versionCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: cli.ExactArgs(0),
		Example: "  holdfast version --json",
		RunE: func(*cobra.Command, []string) error {
			b := buildInfo()
			return a.Emit(b, func() {
				revision := b.Revision
				if b.Modified {
					revision += " (modified)"
				}
				a.Fields("Version", b.Version, "Revision", revision, "Time", b.Time, "Go", b.Go, "Platform", b.Platform)
			})
		},
	}
}
