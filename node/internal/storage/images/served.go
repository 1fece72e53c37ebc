package images

import (
	"context"
	"errors"
	"net/http"
	"time"

	"holdfast/fsm"
)

// servedTimeout is how long a submission waits for a registry, where a firewall drops all that is sent to it.
const servedTimeout = 10 * time.Second

// Served returns the digest that the registry has for a tag that is also imported. It returns ""
// if the registry lacks the tag or hides it, or is out of reach and has never served it.
// A registry that responds with a failure may have the tag, so that is an error.
func (s *Service) Served(ctx context.Context, principal, namespace string, image *fsm.Image) (digest string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, servedTimeout)
	defer cancel()
	access, err := s.accessTo(namespace, image)
	if err != nil {
		return "", err
	}
	_, _, tag := split(image.Name)
	scope := s.scopeOf(namespace, image, access)
	found, err := s.tags.get(scope+"served "+tag, resolution.lifetime, func() (resolution, error) {
		s.recordSecretUse(principal, namespace, image)
		var failing bool
		found, err := s.checkAccess(ctx, access.Reader, scope, tag, func(ctx context.Context, f func(*registry) error) error {
			return s.withRegistry(ctx, namespace, image, access, func(r *registry) error {
				err := f(r)
				_, throttled := errors.AsType[*throttledError](err)
				failing = throttled || statusOf(err) >= http.StatusInternalServerError
				return err
			})
		})
		if err != nil && !failing {
			return resolution{timedOut: ctx.Err() != nil}, nil
		}
		return found, err
	})
	return found.digest, err
}
