// Package secretcmd has the commands for secrets and the keyring that encrypts them.
package secretcmd
