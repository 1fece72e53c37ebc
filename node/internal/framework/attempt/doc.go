// Package attempt lets a feature take part in running an attempt.
//
// A Hook runs on the worker and changes the sandbox's spec before it starts. A
// worker may have no state, keyring or feature services, so a hook gets what it
// needs through a Method, which a server serves only to the node that currently
// runs the attempt.
//
// A hook whose registry, host or file system fails asks a Dependency whether to try again,
// and otherwise returns its Outage. The executor then postpones the attempt.
//
// Hooks and their callbacks run on the attempt's goroutine. Method.Call is safe
// for concurrent use. The package starts no goroutines, and its locks are leaves.
//
// # Adding a hook
//
//  1. Write the Hook in the feature's package. It must return at once for a spec that does not use the feature.
//  2. Choose its phase from Phases, and list it there in attemptHooks, in node/features.go.
//  3. If it must run before or after another hook, add that rule with its reason to TestHookOrder, in node/hooks_test.go.
package attempt
