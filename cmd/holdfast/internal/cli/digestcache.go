package cli

import "path/filepath"

// digestCache is $XDG_CACHE_HOME/holdfast/digests. It is empty without a home directory, or if it is turned off.
func (a *App) digestCache() string {
	if off, _ := a.Env("HOLDFAST_NO_DIGEST_CACHE"); off != "" {
		return ""
	}
	return a.CachePath("digests")
}

// CachePath is $XDG_CACHE_HOME/holdfast/NAME, or empty without a home directory.
func (a *App) CachePath(name string) string {
	if dir, _ := a.Env("XDG_CACHE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "holdfast", name)
	}
	if home, _ := a.Env(HomeVariable); home != "" {
		return filepath.Join(home, ".cache", "holdfast", name)
	}
	return ""
}
