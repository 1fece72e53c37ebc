package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/internal/textfile"
)

// Profiles is the file of known clusters.
type Profiles struct {
	Current  string                `yaml:"current,omitempty" json:"current,omitempty"`
	Profiles map[string]Connection `yaml:"profiles,omitempty" json:"profiles"`
}

var ErrNoHome = Usagef("%s is not set, so there is no place for profiles and sessions: set it or XDG_CONFIG_HOME", HomeVariable)

// ProfilesPath is $XDG_CONFIG_HOME/holdfast/config.yaml, or empty without a home directory.
func (a *App) ProfilesPath() string {
	if dir, ok := a.Env("XDG_CONFIG_HOME"); ok && dir != "" {
		return filepath.Join(dir, "holdfast", "config.yaml")
	}
	home, _ := a.Env(HomeVariable)
	if home == "" {
		return ""
	}
	return filepath.Join(home, ".config", "holdfast", "config.yaml")
}

func (a *App) LoadProfiles() (*Profiles, error) {
	path := a.ProfilesPath()
	p := &Profiles{Profiles: map[string]Connection{}}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read profiles: %w", err)
	}
	if perm := info.Mode().Perm(); openToOthers(perm) {
		return nil, Exit(ExitRefused, fmt.Errorf("%s: others may read it (mode %04o) and it may hold tokens; run: chmod 600 %s", path, perm, path))
	}
	b, err := textfile.ReadStoredYAML(path, textfile.MaxSize)
	if err != nil {
		return nil, fmt.Errorf("read profiles: %w", FileError(err))
	}
	if err := textfile.Unmarshal(path, b, p); err != nil {
		return nil, FileError(err)
	}
	if p.Profiles == nil {
		p.Profiles = map[string]Connection{}
	}
	return p, nil
}

func (a *App) SaveProfiles(p *Profiles) error {
	path := a.ProfilesPath()
	if path == "" {
		return ErrNoHome
	}
	b, err := textfile.Marshal(p)
	if err != nil {
		return fmt.Errorf("save profiles: %w", err)
	}
	return WritePrivate(path, b)
}

func (a *App) CompleteProfiles(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	p, err := a.LoadProfiles()
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return slices.Sorted(maps.Keys(p.Profiles)), cobra.ShellCompDirectiveNoFileComp
}
