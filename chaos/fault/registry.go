package fault

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"sync"

	"holdfast/chaos/internal/outside"
	"holdfast/client"
)

const (
	registryName   = "registry.chaos.test" // its mirror is the lab's registry
	registrySecret = "chaos-registry"
	// registryRetryAfter is longer than a node waits for by itself.
	registryRetryAfter = "15"
)

// labRegistry is a private registry in this process.
type labRegistry struct {
	images outside.Registry
	gate   outside.Gate

	mu       sync.Mutex // held while the cluster is told of it; taken before Lab.mu
	url      string     // empty until it is in use
	password string
}

// useRegistry returns the password that the cluster has for the lab's registry. With renew it gets a new one.
func (l *Lab) useRegistry(ctx context.Context, renew bool) (password string, _ error) {
	r := &l.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.url == "" {
		r.gate.Service = &r.images
		addr, err := l.Serve(&r.gate)
		if err != nil {
			return "", err
		}
		r.url = "http://" + addr
	}
	if renew || r.password == "" {
		r.password = rand.Text()
	}
	return r.password, l.asAdmin(func(cl *client.Client) error {
		_, failed := cl.SetSetting(ctx, "images.mirrors", map[string]string{registryName: r.url})
		_, err := cl.SetSecret(ctx, registrySecret, client.SecretValue{Value: "chaos:" + r.password})
		return errors.Join(failed, err)
	})
}

// registryFault begins between the submission of tasks and the pull of their image.
func registryFault(s *Strike) actions {
	waiting := &dependents{strike: s}
	f := serviceFault{use: func(context.Context, *client.Client) error { return nil }} // the waiting tasks do
	if s.Step.Fault == "registry-password" {
		f.mend = func(ctx context.Context) error {
			_, err := s.lab.useRegistry(ctx, true)
			return err
		}
	}
	f.set = func(ctx context.Context) (*outside.Active, error) {
		password, err := s.lab.useRegistry(ctx, false)
		if err != nil {
			return nil, fmt.Errorf("give the cluster a registry: %w", err)
		}
		server := s.lab.Nodes()[0]
		cl, err := server.asker.client(server.Dir)
		if err != nil {
			return nil, err
		}
		spec, err := s.lab.admitImage(ctx, cl)
		if err != nil {
			return nil, err
		}
		active := s.lab.registry.gate.Set(s.registryRule(password))
		return active, waiting.submit(ctx, cl, spec)
	}
	act := f.actions(s)
	act.healed = waiting.succeed
	return act
}

// admitImage returns a task with a new image, which one server now admits without asking the registry.
func (l *Lab) admitImage(ctx context.Context, server *client.Client) (client.TaskSpec, error) {
	digest, err := l.registry.images.NewImage()
	if err != nil {
		return client.TaskSpec{}, fmt.Errorf("make an image: %w", err)
	}
	spec := client.TaskSpec{Image: registryName + "/app@" + digest, ImageSecret: registrySecret}
	first, _ := nowhere(0)
	first.Image, first.ImageSecret = spec.Image, spec.ImageSecret
	_, err = server.Submit(ctx, first)
	return spec, err
}

func (s *Strike) registryRule(password string) outside.Rule {
	switch s.Step.Fault {
	case "registry-slow":
		return outside.Rule{Delay: s.Step.With.Duration("by")}
	case "registry-throttle":
		return outside.Rule{Refuse: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", registryRetryAfter)
			w.WriteHeader(http.StatusTooManyRequests)
		}}
	case "registry-password":
		return outside.Rule{Refuse: outside.Challenge, Match: func(r *http.Request) bool {
			_, given, _ := r.BasicAuth()
			return given == password
		}}
	}
	return outside.Rule{Refuse: func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }}
}
