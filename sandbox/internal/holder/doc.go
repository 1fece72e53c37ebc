// Package holder is a process that only keeps namespaces alive, and the node's functions to start one.
// It ends with the node at the latest, because it waits for a pipe from it.
package holder
