package sandbox

import "holdfast/sandbox/internal/space"

// Space is how full a file system is. The zero value stands for one that cannot be seen.
type Space = space.Space

// SpaceGauge samples a file system, more often as it fills.
type SpaceGauge = space.Gauge

// SpaceAt returns the space of the file system at a path.
func SpaceAt(path string) Space { return space.At(path) }
