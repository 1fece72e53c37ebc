// Package backupcmd has the commands for backups and snapshots.
package backupcmd
