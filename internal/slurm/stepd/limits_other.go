//go:build !unix

package stepd

// InheritedLimits returns none on this system.
func InheritedLimits() Limits { return Limits{} }
