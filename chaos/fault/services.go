package fault

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"holdfast/chaos/internal/outside"
	"holdfast/client"
)

// useEvery is the pause between two uses of a service while it has a fault.
const useEvery = 100 * time.Millisecond

// Serve runs an outside service in this process until the lab is closed, and returns the address
// at which the nodes reach it.
func (l *Lab) Serve(service http.Handler) (addr string, _ error) {
	host := "127.0.0.1"
	if l.here != nil {
		host = l.here.Addr.String()
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return "", err
	}
	server := &http.Server{Handler: service, ReadHeaderTimeout: time.Minute}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.services = append(l.services, server)
	go func() { _ = server.Serve(listener) }() // until Close
	return listener.Addr().String(), nil
}

// asAdmin calls f with a client of all servers.
func (l *Lab) asAdmin(f func(*client.Client) error) error {
	addrs, token, pin := l.Access()
	cl, err := client.New(client.Config{Addrs: addrs, Token: token, CAPin: pin, NoProxy: true})
	if err != nil {
		return err
	}
	defer cl.Close()
	return f(cl)
}

// serviceFault is a fault by a rule at a service's gate. Its proof is a request that the rule has matched.
type serviceFault struct {
	set func(context.Context) (*outside.Active, error)
	// use makes the cluster need the service once. It is repeated during the fault, and must succeed after it.
	use func(context.Context, *client.Client) error
	// mend, if set, is what an operator does to end the fault. The rule then stays in force.
	mend func(context.Context) error
}

func (f serviceFault) actions(s *Strike) actions {
	var active *outside.Active
	stop := func() error { return nil }
	use := func(ctx context.Context) error {
		return s.lab.asAdmin(func(cl *client.Client) error { return f.use(ctx, cl) })
	}
	return actions{
		inject: func(ctx context.Context) (err error) {
			if active, err = f.set(ctx); err != nil {
				return err
			}
			stop = loop(ctx, func(ctx context.Context) error {
				_ = use(ctx) // it is meant to suffer
				return pass(ctx, useEvery)
			})
			return nil
		},
		bit: func(ctx context.Context) (string, error) {
			err := until(ctx, "a request to the service", func() error {
				if active.Struck() == 0 {
					return errors.New("none has met the fault")
				}
				return nil
			})
			return fmt.Sprintf("%d requests have met the fault", active.Struck()), err
		},
		heal: func(ctx context.Context) error {
			err := stop()
			switch {
			case active == nil:
			case f.mend != nil:
				err = errors.Join(err, f.mend(ctx))
			default:
				active.Remove()
			}
			return err
		},
		healed: func(ctx context.Context) (string, error) {
			return fmt.Sprintf("%d requests met the fault in all", active.Struck()), nil
		},
	}
}
