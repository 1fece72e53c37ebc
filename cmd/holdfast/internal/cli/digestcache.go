package cli

import "path/filepath"

// digestCache is $XDG_CACHE_HOME/holdfast/digests. It is empty without a home directory, or if it is turned off.
func (a *App) digestCache() string {
	if off, _ := a.Env("HOLDFAST_NO_DIGEST_CACHE"); off != "" {
		return ""
	}
	if dir, _ := a.Env("XDG_CACHE_HOME"); filepath.IsAbs(dir) {
		return filepath.Join(dir, "holdfast", "digests")
	}
	if home, _ := a.Env(HomeVariable); home != "" {
		return filepath.Join(home, ".cache", "holdfast", "digests")
	}
	return ""
}
