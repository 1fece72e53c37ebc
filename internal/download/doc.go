// Package download has the rules for copying the outputs of a job's tasks into a directory.
//
// A directory must never pass for a whole result when it is not. So a download names the tasks that it
// lacks, fails if outputs have expired, and refuses to leave the files of another run among its own.
//
// Which tasks are copied, and how the others are named (gaps.go), is the same for the command line and
// for the MCP server, which copies into a workspace. They recognize another run differently. The server
// marks each item's directory, and refuses any other sweep; a local directory may hold the parts of an array.
//
// A Plan downloads to the local file system. It knows earlier runs from a record in the user's cache
// (record.go, leftovers.go), and stages each archive before it replaces anything (extract.go).
//
// Errors may contain names that a task chose, so clean them before they reach a terminal. A download
// starts a few goroutines, which end before it returns.
package download
