// Package runner builds the command tree from a list of top-level commands, runs one
// command line, and turns its error into a message and an exit code.
package runner
