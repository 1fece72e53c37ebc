// Package forbidden breaks the rules that areas_test.go enforces.
package forbidden

import "syscall"

var started int

func start() { validate() }

//go:nosplit
func child() { started = syscall.Getpid() }
