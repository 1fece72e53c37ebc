package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/jpillora/backoff"

	"holdfast/fsm"
)

const (
	firstRetryPause, lastRetryPause = 250 * time.Millisecond, 30 * time.Second
	// defaultOutageTimeout is how long a pull keeps trying without getting any further, in a
	// cluster that cannot postpone its task yet.
	defaultOutageTimeout = 10 * time.Minute
)

// errPullStalled fails the attempt. Counting it as lost would repeat the wait a
// hundred times, and blame the node.
var errPullStalled = errors.New("the pull made no progress")

// fetch downloads a registry's image for this node's architecture, and outlasts brief
// failures of the registry. After others it returns an *outageError, if the plan allows
// that. It returns the layers by digest, for the caller to close.
func (s *Service) fetch(ctx context.Context, namespace string, image *fsm.Image, plan pullPlan, report func(pullState)) (v variant, layers map[string]*os.File, err error) {
	if plan.NoLogin != "" {
		return v, nil, s.beginOutage(namespace, image, newOutage(plan.NoLogin, 0, 0))
	}
	defer s.downloads.trim(plan.CacheBytes)
	patience := s.patienceFor(namespace, image)
	layers = map[string]*os.File{}
	var complete, furthest int64 // bytes
	advanced := time.Now()
	pauses := backoff.Backoff{Min: firstRetryPause, Max: lastRetryPause}
	progress := func(bytes int64) {
		report(pullState{layer: len(layers) + 1, layers: len(v.Layers), bytes: complete + bytes})
		if complete+bytes > furthest {
			furthest = complete + bytes
			advanced = time.Now()
			patience = briefOutage
			pauses.Reset()
		}
	}
	try := func(r *registry) error {
		r.elsewhere = func(_, digest string) []byte { return plan.Documents[digest] }
		r.onSlow = func() {
			s.host.Outcomes.Report(Pulling, image.Name, fmt.Errorf("%s takes more than %s to respond", r.host, slowResponse))
		}
		variants, err := describe(r, image.Digest, []string{runtime.GOARCH})
		if err != nil {
			return err
		}
		v = variants[0]
		for _, l := range v.Layers {
			if layers[l.Source] != nil {
				continue
			}
			f, err := r.layer(l.Source, min(plan.MaxBytes, plan.CacheBytes)-complete, progress)
			if err != nil {
				return err
			}
			layers[l.Source] = f
			size, _ := f.Seek(0, io.SeekEnd) // readers use offsets of their own
			complete += size
		}
		return nil
	}
	for {
		err = s.withRegistry(ctx, namespace, image, plan.Access, try)
		errno, _ := errors.AsType[syscall.Errno](err)
		if err == nil {
			s.host.Outcomes.Report(Pulling, image.Name, nil)
		}
		if err == nil || ctx.Err() != nil || slices.Contains(nodeFaults, errno) {
			return v, layers, err
		}
		if outage := outageOf(image, err, time.Since(advanced), patience); outage != nil && plan.MayPostpone {
			return v, layers, s.beginOutage(namespace, image, outage)
		}
		if final(err) {
			return v, layers, err
		}
		if time.Since(advanced) > s.outageTimeout {
			return v, layers, fmt.Errorf("%w for %s: %w; try again once the registry works, or use 'holdfast image import'", errPullStalled, s.outageTimeout, err)
		}
		report(pullState{bytes: furthest, err: err})
		pause := max(pauses.Duration(), min(askedWait(err), lastRetryPause))
		s.host.Log.Warn("an image pull failed and will be resumed", "name", image.Name, "error", err, "pause", pause)
		select {
		case <-ctx.Done():
			return v, layers, err
		case <-time.After(pause):
		}
	}
}
