// Package units parses sizes and durations as they are written in flags,
// environment variables and files.
package units
