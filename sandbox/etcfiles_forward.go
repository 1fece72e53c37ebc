package sandbox

import "holdfast/sandbox/internal/etcfiles"

// ValidEtc checks the paths of Config.Etc.
func ValidEtc(paths []string) error { return etcfiles.Valid(paths) }
