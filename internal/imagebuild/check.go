package imagebuild

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/internal/lazyregexp"
)

// This file tells, before the first step, what a later one would fail for.

const (
	maxArguments      = 1024
	maxImageVariables = 512
	// maxCommandBytes is what a sandbox takes, less 2 KiB for its own variables.
	maxCommandBytes = 190 << 10
)

// CheckCommand returns an error if no sandbox could run a command with some variables.
func (b *Builder) CheckCommand(args, env []string) error {
	text := strings.Join(slices.Concat(args, env), " ")
	size := len(text)
	if b.HasUsers() { // gVisor takes the variables separately
		size = len(strings.Join(args, " "))
	}
	switch {
	case len(args) > maxArguments || len(env) >= client.MaxBuildVariables:
		return fmt.Errorf("a command takes at most %d arguments and %d variables", maxArguments, client.MaxBuildVariables-1)
	case size > maxCommandBytes:
		return fmt.Errorf("the command and its variables have %d KiB (max %d): put long values into files", size>>10, maxCommandBytes>>10)
	case strings.Contains(text, "\x00"):
		return errors.New("the command or one of its variables contains a NUL byte")
	}
	return nil
}

// CheckConfig returns an error if Commit would refuse a configuration.
func CheckConfig(c client.ImageConfig) error {
	if len(c.Env) > maxImageVariables {
		return fmt.Errorf("the image has %d variables (max %d)", len(c.Env), maxImageVariables)
	}
	return nil
}

// SetcapAdvice gives the cause and the remedy of a failed setcap.
const SetcapAdvice = "neither runtime can store a file's capabilities, so leave setcap out. Every user may listen on ports below 1024; " +
	"for other capabilities, run the program as root or make it setuid, with --runtime gvisor"

var setcap = lazyregexp.New(`\bsetcap\b`)

// UsesSetcap reports whether a command seems to run setcap.
func UsesSetcap(args []string) bool { return slices.ContainsFunc(args, setcap.MatchString) }
