// Package sshpool runs commands and uploads files over SSH, with one shared
// connection per host.
//
// A host's key is verified before authentication, on every connection and for
// every jump host. No option disables that. Prompts happen between connection
// attempts, so a slow answer cannot time out a handshake.
//
// Goroutines: two per connection (keep-alives and cleanup), ended by Pool.Close.
// Lock order: Host.mu, the jump host's Host.mu, Pool.promptMu, Pool.mu.
//
// # Logins
//
// The agent must have a Unix socket. A sudo password is tried on all hosts that need one for that
// user. Passwords and tokens travel on standard input or output, so they never appear in a command
// line.
//
// Connections time out after 30 seconds. Key exchange uses X25519, with ML-KEM where possible, and
// the ciphers are AES-GCM and ChaCha20-Poly1305.
package sshpool
