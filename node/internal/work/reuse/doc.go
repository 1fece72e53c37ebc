// Package reuse keeps the sandboxes of an array's short tasks for its next tasks on this node.
//
// Package sandbox decides whether a sandbox is as clean as a new one, and whether it suits the
// next spec. This package decides who may have it, and whether the checks are worth their time.
// Unlike in a batch, the tasks share nothing but the image and an emptied working directory.
//
// # Invariants
//
//   - A sandbox goes only to a task of the same namespace, owner, job and step.
//   - It is parked before its attempt's Wait returns, and so before the worker starts the next.
//   - At most maxParked are parked, each for at most parkedFor.
//   - Without a usable one, a task gets a new sandbox, and nothing else changes.
//
// A Store has no goroutine but its timer's. Its lock is a leaf.
package reuse
