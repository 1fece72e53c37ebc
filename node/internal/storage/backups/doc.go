// Package backups writes scheduled backups and deletes old ones.
//
// Every server writes its own files, so that any surviving disk has a backup; only
// the leader writes to a bucket. Snapshots and backups with content (see
// internal/backup) have a goroutine each, so a long copy delays no snapshot. The file names are the schedule's only state. The directory
// is fixed: a replicated setting must not choose where root writes on a host.
// Old files are deleted only after a new one is durable. Failures and damage are
// replicated, so that every server reports them.
//
// A server without a leader writes and deletes no scheduled backups. A failed backup is retried after
// 30 seconds, and later up to every ten minutes. If another writer holds the location's lock, that
// counts as a failure after four minutes. For a directory, the backup interval is added to that
// time.
package backups
