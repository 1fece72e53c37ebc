// Package share divides what a node has of something among namespaces, so that no
// tenant can use it up. docs/limits.md lists what is divided.
//
// A namespace may hold three quarters of what the other namespaces leave. One that is
// alone thus gets most of a Pool, a newcomer finds space at once, and namespaces that
// keep asking end up with equal parts. Lasting claims stop at two thirds, so that a
// namespace's open streams leave space for its own commands.
//
// Memory and disk are used without asking. Holdings says which namespace is over its
// share, and which gives way when they run out.
//
// The package starts no goroutines, and takes Account.mu before Pool.mu.
package share
