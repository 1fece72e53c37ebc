// Package etcfiles copies a part of the host's /etc into the launcher's root, and keeps that copy up to date.
// It runs in the node, because the launcher no longer sees the host.
//
// # Invariants
//
//   - It reads with the launcher's IDs, so it copies only what every user of the host may read.
//   - It copies only what is listed here, what a package has shipped and nobody has changed, and what the operator names.
//   - A reader in a sandbox sees either the old or the new version of a file.
package etcfiles
