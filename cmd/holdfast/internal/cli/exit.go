package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"holdfast/client"
	"holdfast/internal/textfile"
)

// Exit codes. They are part of the command line's contract.
const (
	ExitOK          = 0
	ExitFailure     = 1
	ExitUsage       = 2
	ExitNotFound    = 3
	ExitRefused     = 4
	ExitUnavailable = 5
	ExitConflict    = 6

	ExitCannotIsolate = 7 // of doctor
	ExitIncomplete    = 8

	ExitAltered = 9 // of audit: a record is not what it was

	ExitWarning  = 10 // of cluster status --check
	ExitCritical = 11

	ExitTimeout     = 124
	ExitSelf        = 125
	ExitNotStarted  = 127
	ExitSignal      = 128            // plus the signal's number
	ExitInterrupted = ExitSignal + 2 // SIGINT
	ExitOOM         = ExitSignal + 9 // SIGKILL
	// As a shell would say of a command that the kernel's own limits end.
	ExitCPUTime = ExitSignal + 24 // SIGXCPU
	ExitTooMuch = ExitSignal + 25 // SIGXFSZ
)

const ExitHelp = `Exit codes:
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

// ExitError gives an error an exit code. With a nil err nothing is printed:
// everything has been said.
type ExitError struct {
	Code int
	Err  error
}

func (e *ExitError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

func (e *ExitError) Unwrap() error { return e.Err }

// Exit gives err an exit code.
func Exit(code int, err error) error { return &ExitError{code, err} }

func Usagef(format string, args ...any) error {
	return Exit(ExitUsage, fmt.Errorf(format, args...))
}

// Silently ends with code and says nothing.
func Silently(code int) error {
	if code == ExitOK {
		return nil
	}
	return &ExitError{Code: code}
}

// ExitCode maps an error to its code.
func ExitCode(ctx context.Context, err error) int {
	var e *ExitError
	switch {
	case errors.Is(err, errInterrupted): // whatever was being read
		return ExitInterrupted
	case errors.As(err, &e):
		return e.Code
	case ctx.Err() != nil:
		return ExitInterrupted
	case client.IsNotFound(err):
		return ExitNotFound
	case client.IsForbidden(err), client.IsUnauthenticated(err), errors.Is(err, client.ErrUntrusted):
		return ExitRefused
	case client.IsOverloaded(err), client.IsUnavailable(err):
		return ExitUnavailable
	case client.IsConflict(err):
		return ExitConflict
	case client.IsInvalid(err), errors.Is(err, client.ErrConfig):
		return ExitUsage
	}
	return ExitFailure
}

const proxyTrustHint = "If the address is that of a proxy with its own certificate, pass --system-roots instead."

// Hint says what to do next; empty if the error says it all.
func (a *App) Hint(err error) string {
	if hint, ok := a.signInHint(err); ok {
		return hint
	}
	switch {
	case errors.Is(err, client.ErrNotYetValid):
		return "Either this machine's clock is slow, or the server's was fast when it made the certificate. Correct the clock.\n" +
			"If it was fast during 'holdfast init', then run 'holdfast cluster status' as root on the server for the next steps."
	case errors.Is(err, client.ErrUntrusted) && errors.As(err, new(*tls.CertificateVerificationError)):
		return "With --system-roots, connect by a name in the node's tls.cert_file. On Linux, SSL_CERT_FILE names a private root."
	case errors.Is(err, client.ErrUntrusted):
		return "Compare the CA pin with the output of 'holdfast cluster status' on a node, and correct the profile or HOLDFAST_CA_PIN.\n" + proxyTrustHint
	case errors.Is(err, client.ErrNoTrustAnchor):
		return "Ask an admin for the cluster's ca.crt or its pin, and pass --ca-cert or --ca-pin.\n" +
			"--addr or HOLDFAST_ADDR alone does not use the current profile; add --profile NAME to use that profile's CA.\n" + proxyTrustHint
	case client.IsUnauthenticated(err):
		return "Give a valid token: HOLDFAST_TOKEN, --token-file, or 'holdfast config set PROFILE --token-file FILE'."
	case client.HasCode(err, client.CodeGrantDenied) && !refusesHostAccount(err):
		return "'holdfast policy show' prints the rules, if you have a cluster-wide role."
	case client.IsForbidden(err):
		return "" // the server names the role to ask for, if one would help
	case client.IsOverloaded(err):
		return "The cluster is at its limit; try again later, or raise the limit."
	case client.HasCode(err, client.CodeWorkerSilent):
		return "Start that node again: kept directories, and logs that were not replicated, are only on its disk."
	case client.HasCode(err, client.CodeUnavailable) && !lacksLeader(err):
		return "'holdfast cluster status' shows what is failing, such as a server or a bucket. Without a cluster-wide role, ask an admin."
	case client.IsUnavailable(err):
		return "Check that the nodes are running and a majority of the voters is up; 'holdfast config show' prints the addresses used."
	}
	return ""
}

// refusesHostAccount reports whether a user's binding, and not the policy, has caused a refusal.
func refusesHostAccount(err error) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && len(p.Errors) == 1 && strings.HasSuffix(p.Errors[0].Location, "host_account")
}

func lacksLeader(err error) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && p.Reason == client.ReasonNoLeader
}

func MissingNodesError(missing []client.MissingNode) error {
	if len(missing) == 0 {
		return nil
	}
	var lines strings.Builder
	for _, m := range missing {
		fmt.Fprintf(&lines, "\n  %s: %s", m.Node, m.Error)
	}
	return Exit(ExitUnavailable, fmt.Errorf("the result is incomplete, because these nodes did not respond:%s", &lines))
}

// NotTheCommands gives a failure of ours a code that is not taken for a command's; a
// wrong use keeps its own, and so does the end of a task, which has nothing to say.
func NotTheCommands(err error) error {
	if e := new(ExitError); err == nil || errors.Is(err, errInterrupted) || errors.As(err, &e) && (e.Err == nil || e.Code == ExitUsage) {
		return err
	}
	if errors.Is(err, client.ErrConfig) {
		return Exit(ExitUsage, err)
	}
	return Exit(ExitSelf, err)
}

// SelfFailed tells our failures from the command's.
func SelfFailed(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return &ExitError{Code: ExitInterrupted}
	}
	return Exit(ExitSelf, err)
}

// FileError gives a mistake in a file the exit code of wrong usage.
func FileError(err error) error {
	if _, ok := errors.AsType[*textfile.Error](err); ok {
		return Usagef("%w", err)
	}
	return err
}
