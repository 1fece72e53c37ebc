// Package shell has what a program needs to run another in its place, as a shell does. It serves
// programs that run during initialization, so it must not import os/exec.
package shell
