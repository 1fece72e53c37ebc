//go:build !linux && !darwin

package safetar

// nextData finds no holes on this system.
func nextData(_ int, offset, size int64) (start, end int64, err error) { return offset, size, nil }
