// Package sudo stands in for sudo in a writable root. It runs inside the sandbox and gains no privilege:
// a seccomp filter only makes the command believe that it is root.
package sudo
