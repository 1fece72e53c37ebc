package images

import (
	"errors"
	"fmt"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/outcome"
)

// This file decides when a task waits in the queue for its registry, instead of on a node.

const (
	// briefOutage is how long an attempt keeps its CPUs while its pull gets no further.
	briefOutage = 10 * time.Second
	// outagePause is the least time between a node's tries of a pull that was given up. It
	// keeps an array from locking the account with a wrong password.
	outagePause = 10 * time.Second
	// maxOutagePause lets a new mirror take effect, whatever Retry-After the registry has sent.
	maxOutagePause = time.Minute
	// outageMemory is how long after that pause a further failure counts as the same outage.
	outageMemory = time.Minute
	// slowResponse is how long a registry may take to respond before the status says so.
	slowResponse = 5 * time.Second
)

// Pulling has an image's name as its subject. Nothing but a waiting task tries a pull again.
var Pulling = outcome.Define(outcome.Activity{
	Code:    "registry_failing",
	Summary: "Tasks wait for images{subjects} that a registry does not deliver to {nodes}.",
	Next:    "Replace an expired password with 'holdfast secret set'. For a pull limit, use credentials or the setting images.mirrors. The tasks then go on.",
	Expiry:  45 * time.Second, // longer than the pause before a postponed task's next attempt
})

// deniedError is a registry's 401 or 403. It is final, unless the task has credentials that may be replaced.
type deniedError struct {
	host string
	err  error
}

func (e *deniedError) Error() string { return e.err.Error() }
func (e *deniedError) Unwrap() error { return e.err }

// outageError ends a pull whose task is to be postponed.
type outageError struct {
	reason  string
	retryAt time.Time
}

func (e *outageError) Error() string { return e.reason }

// newOutage is for a pull that has been failing for the given time. Its next try is at least as
// far off, so that a silent registry leaves the CPUs to other tasks for half of the time.
func newOutage(reason string, failing, asked time.Duration) *outageError {
	return &outageError{reason, time.Now().Add(min(max(outagePause, failing, asked), maxOutagePause))}
}

// outageOf returns nil if a pull should try again, or fail. patience is how long it may be failing.
func outageOf(image *fsm.Image, err error, failing, patience time.Duration) *outageError {
	denied, isDenied := errors.AsType[*deniedError](err)
	switch {
	case isDenied && image.Secret != "":
		return newOutage(fmt.Sprintf("%s refuses the credentials in secret %[2]s: replace them with 'holdfast secret set %[2]s'", denied.host, image.Secret), 0, 0)
	case isDenied && image.Helper:
		return newOutage(denied.host+" refuses the credentials from the servers' credential helper", 0, 0)
	case !final(err) && failing+askedWait(err) >= patience:
		return newOutage(err.Error(), failing, askedWait(err))
	}
	return nil
}

func outageKey(namespace string, image *fsm.Image) string {
	return keyOf(namespace, image.Name, image.Digest, image.Secret, image.Helper)
}

// ongoingOutage returns the error of an image's last pull, if it is too early for another.
func (s *Service) ongoingOutage(namespace string, image *fsm.Image) error {
	last, known := s.outages.get(outageKey(namespace, image))
	if !known || !time.Now().Before(last.retryAt) {
		return nil
	}
	s.host.Outcomes.Report(Pulling, image.Name, last)
	return last
}

// patienceFor gives a pull a single try if the last one has just been given up.
func (s *Service) patienceFor(namespace string, image *fsm.Image) time.Duration {
	if last, known := s.outages.get(outageKey(namespace, image)); known && time.Since(last.retryAt) < outageMemory {
		return 0
	}
	return briefOutage
}

func (s *Service) beginOutage(namespace string, image *fsm.Image, outage *outageError) error {
	s.outages.put(outageKey(namespace, image), outage)
	s.host.Outcomes.Report(Pulling, image.Name, outage)
	s.host.Log.Warn("tasks wait for an image", "name", image.Name, "reason", outage.reason)
	return outage
}
