// Package cli has what every command needs: the invocation (App), the connection to a
// cluster with its profiles and sessions, output, prompts and exit codes. It knows no
// command.
package cli
