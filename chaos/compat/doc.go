// Package compat has the tests that keep users' programs working from one release to the next.
//
// Each file in testdata is a testscript that shows one right use of a release. It runs on the new
// binary and on the releases that it names, each time in a network namespace of its own.
// These comments in a script are directives:
//
//	# passes: 0.10.0    releases on which it passes; at least one is required
//	# fails: 0.9.0      releases on which a later line fails
//	# entry: TEXT       a whole changelog entry, whose nearest right use it shows
//
// A script has the commands in commands_test.go. It must treat every binary alike, and check a result.
// It starts its own node, which is stopped when the script ends:
//
//	exec holdfast dev --temporary &
//	eventually holdfast nodes
package compat
