//go:build unix

package stepd

import "syscall"

// InheritedLimits returns those with which this process was started, and goes back to them.
func InheritedLimits() Limits {
	// Go raises its limit on open files as it starts. Only Exec restores that, even if it fails.
	_ = syscall.Exec("", nil, nil)
	var stack, files syscall.Rlimit // they stay 0 after an error, which raises nothing
	_ = syscall.Getrlimit(syscall.RLIMIT_STACK, &stack)
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files)
	return Limits{StackBytes: uint64(stack.Cur), OpenFiles: uint64(files.Cur)}
}
