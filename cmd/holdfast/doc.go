// Command holdfast is the one binary: a node of a cluster, and the command
// line of its users and operators.
//
// With the build tag clientonly it is holdfast-client, which has the commands of the macOS and
// Windows builds, except for backup and image builds.
// A file that imports node, sandbox or chaos needs "linux && !clientonly".
//
// main.go lists the commands. Each group of them is a package in internal whose name
// ends in "cmd", and internal/cli has what they all need. What a library could hold is
// in client and node. Rules that the commands share:
//
//   - stdout carries what was asked for, stderr everything else. --json prints
//     one document, or one per line where there can be many.
//   - Colours, progress and questions are for terminals only.
//   - Text that came from elsewhere is cleaned of control characters before it
//     reaches a terminal, except a task's own output, which is the task's.
//   - No secret is taken from the command line, where other users of the
//     machine could read it, but a join token, which works once. Files that
//     hold secrets are refused when others may read them.
//   - Exit codes are in internal/cli/exit.go and are a contract.
package main
