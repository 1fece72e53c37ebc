//go:build !unix

package supervisor

// InheritedLimits returns none on this system.
func InheritedLimits() Limits { return Limits{} }
