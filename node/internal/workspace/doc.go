// Package workspace keeps the files of workspaces: tasks that only serve sessions.
//
// Lock order: instance.saving, Service.mu; disk.mu and tending.mu are leaves.
//
// A durable workspace's files are a copy: a volume on one node, perhaps over an
// unpacked save that it shares with others. The state names the current copy.
//
//   - A copy is on disk and recorded before a command can change it.
//   - A copy is clean only after a save that followed the end of its sandbox. Leaving
//     a dirty one is a rollback, and it is removed only once it has been recovered.
//   - Only the current attempt can record a copy or a save.
//
// One loop on each node starts the saves and stops, each on its own goroutine. The
// leader has one goroutine for each workspace that it stops and each node that it sweeps.
package workspace
