// Package sshtest is a loopback SSH server for checking how a client behaves.
// It has one goroutine per connection and session; Close waits for them.
package sshtest
