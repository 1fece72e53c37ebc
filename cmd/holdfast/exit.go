package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"holdfast/client"
)

// Exit codes. They are part of the command line's contract.
const (
	exitOK          = 0
	exitFailure     = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitRefused     = 4
	exitUnavailable = 5
	exitConflict    = 6

	exitCannotIsolate = 7 // of doctor
	exitIncomplete    = 8

	exitAltered = 9 // of audit: a record is not what it was

	exitWarning  = 10 // of cluster status --check
	exitCritical = 11

	exitTimeout     = 124
	exitSelf        = 125
	exitNotStarted  = 127
	exitSignal      = 128            // plus the signal's number
	exitInterrupted = exitSignal + 2 // SIGINT
	exitOOM         = exitSignal + 9 // SIGKILL
	// As a shell would say of a command that the kernel's own limits end.
	exitCPUTime = exitSignal + 24 // SIGXCPU
	exitTooMuch = exitSignal + 25 // SIGXFSZ
)

const exitHelp = `Exit codes:
  0    success
  1    failure
  2    usage error or invalid request
  3    not found
  4    denied: missing, unknown or expired token, insufficient role, or a grant
       that the policy does not allow
  5    unavailable: no node responded, there is no leader, or the queue is full
  6    conflict with the current state
  130  interrupted
run, wait and exec exit with the command's code instead. doctor, audit and cluster
status also use 7 to 11, and chaos has its own codes; see their help.`

const taskExitHelp = `Exit codes:
  the command's own, if it exited
  124  run or queue timeout
  125  holdfast could not submit or follow the task, or the worker was lost
  127  the command could not be started
  128+n  killed by signal n; also 137 (SIGKILL) for out of memory
  130  cancelled
  152  CPU time limit exceeded (SIGXCPU)
  153  output limit exceeded, or scratch directory full (SIGXFSZ)
  2    usage error or invalid spec`

// exitError gives an error an exit code. With a nil err nothing is printed:
// everything has been said.
type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit code %d", e.code)
	}
	return e.err.Error()
}

func (e *exitError) Unwrap() error { return e.err }

func usagef(format string, args ...any) error {
	return &exitError{exitUsage, fmt.Errorf(format, args...)}
}

// silently ends with code and says nothing.
func silently(code int) error {
	if code == exitOK {
		return nil
	}
	return &exitError{code: code}
}

// exitCode maps an error to its code.
func exitCode(ctx context.Context, err error) int {
	var e *exitError
	joinCode, joinFailed := joinExitCode(ctx, err)
	switch {
	case errors.Is(err, errInterrupted): // whatever was being read
		return exitInterrupted
	case errors.As(err, &e):
		return e.code
	case joinFailed:
		return joinCode
	case ctx.Err() != nil:
		return exitInterrupted
	case client.IsNotFound(err):
		return exitNotFound
	case client.IsForbidden(err), client.IsUnauthenticated(err), errors.Is(err, client.ErrUntrusted):
		return exitRefused
	case client.IsOverloaded(err), client.IsUnavailable(err):
		return exitUnavailable
	case client.IsConflict(err):
		return exitConflict
	case client.IsInvalid(err), errors.Is(err, client.ErrConfig):
		return exitUsage
	}
	return exitFailure
}

const proxyTrustHint = "If the address is that of a proxy with its own certificate, pass --system-roots instead."

// hint says what to do next; empty if the error says it all.
func (a *app) hint(err error) string {
	if hint, ok := a.signInHint(err); ok {
		return hint
	}
	switch {
	case errors.Is(err, client.ErrUntrusted) && errors.As(err, new(*tls.CertificateVerificationError)):
		return "With --system-roots, connect by a name in the node's tls.cert_file. On Linux, SSL_CERT_FILE names a private root."
	case errors.Is(err, client.ErrUntrusted):
		return "Compare the CA pin with the output of 'holdfast cluster status' on a node, and correct the profile or HOLDFAST_CA_PIN.\n" + proxyTrustHint
	case errors.Is(err, client.ErrNoTrustAnchor):
		return "Ask an admin for the cluster's ca.crt or its pin, and pass --ca-cert or --ca-pin.\n" +
			"--addr or HOLDFAST_ADDR alone does not use the current profile; add --profile NAME to use that profile's CA.\n" + proxyTrustHint
	case client.IsUnauthenticated(err):
		return "Give a valid token: HOLDFAST_TOKEN, --token-file, or 'holdfast config set PROFILE --token-file FILE'."
	case client.HasCode(err, client.CodeGrantDenied):
		return "'holdfast policy show' prints the rules, if you have a cluster-wide role."
	case client.IsForbidden(err):
		return "An admin can create a token with another role: 'holdfast token create --role ROLE'."
	case client.IsOverloaded(err):
		return "The cluster is at its limit; try again later, or raise the limit."
	case client.HasCode(err, client.CodeWorkerSilent):
		return "Start that node again: kept directories, and logs that were not replicated, are only on its disk."
	case client.IsUnavailable(err):
		return "Check that the nodes are running and a majority of the voters is up; 'holdfast config show' prints the addresses used."
	}
	return ""
}

// taskCode is the exit code that stands for a task's end.
func taskCode(t *client.Task) int {
	if t.State == "succeeded" {
		return exitOK
	}
	reason := ""
	if t.Result != nil {
		reason = t.Result.Reason
	}
	switch {
	case t.State == "expired", reason == "timeout", reason == "queue_timeout":
		return exitTimeout
	case t.State == "cancelled", reason == "cancelled":
		return exitInterrupted
	case reason == "out_of_memory":
		return exitOOM
	case reason == "cpu_time":
		return exitCPUTime
	case reason == "output_limit", reason == "disk_limit":
		return exitTooMuch
	case reason == "start_failed":
		return exitNotStarted
	case reason == "signal":
		name := t.Result.Signal
		if !strings.HasPrefix(name, "SIG") {
			name = "SIG" + name
		}
		if n := linuxSignal(name); n != 0 {
			return exitSignal + n
		}
		return exitSelf
	case reason == "exit" && t.Result.ExitCode != nil && *t.Result.ExitCode != 0:
		return *t.Result.ExitCode & 0xff
	case reason == "exit":
		return exitFailure
	}
	return exitSelf // lost, shutdown
}

// ending describes a task's end in a few words.
func ending(t *client.Task) string {
	if t.Result == nil {
		return t.State
	}
	r := t.Result
	s := map[string]string{
		"timeout": "run timeout", "queue_timeout": "queue timeout", "out_of_memory": "out of memory", "lost": "its worker was lost",
		"start_failed": "could not be started", "shutdown": "its worker was stopped", "cancelled": "cancelled",
		"cpu_time": "out of CPU time", "output_limit": "too much output", "disk_limit": "its scratch directory was full",
	}[r.Reason]
	switch {
	case r.Reason == "exit" && r.ExitCode != nil:
		s = fmt.Sprintf("exit code %d", *r.ExitCode)
	case r.Reason == "signal":
		s = "signal " + r.Signal
	case s == "":
		s = r.Reason
	}
	if r.Message != "" {
		s += ": " + r.Message
	}
	return s
}
