package servicestep

import (
	"context"
	"errors"
	"sync"
	"time"

	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/sandbox"
)

// askTimeout is how long a cancelled service runs on while no server says that it is needed. It outlasts a failover.
const askTimeout = 10 * time.Second

var errUsersAreStopping = errors.New("its users are still stopping")

var askStoppingUsers = attempt.DefineMethod("service_users", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (bool, error) {
	if err := h.Barrier(ctx); err != nil { // the worker may know of the cancel before this replica
		return false, err
	}
	return h.State.ServesStoppingUsers(task.Shape.Step), nil
}).WhileStopping()

// outlastUsers holds back a service's cancel, because users may send their last results during their grace.
func outlastUsers(a *attempt.Attempt) {
	ctx, cancel := context.WithCancel(context.Background())
	var holding sync.WaitGroup
	a.OnStart(func(sb sandbox.Instance) {
		cancelled, release := a.HoldCancel()
		holding.Go(func() {
			defer release()
			select {
			case <-cancelled:
				awaitUsers(ctx, a)
			case <-sb.Done():
			case <-ctx.Done():
			}
		})
	})
	a.Defer(func() {
		cancel()
		holding.Wait()
	})
}

func awaitUsers(ctx context.Context, a *attempt.Attempt) {
	heardAt := time.Now()
	_ = probePace.Until(ctx, func() error { // the service stops whatever the outcome
		stopping, err := askStoppingUsers.Try(ctx, a, 0, struct{}{})
		if stopping {
			heardAt = time.Now()
			return errUsersAreStopping
		}
		refusal, refused := errors.AsType[*rpc.Error](err)
		isOlderServer := refused && refusal.Code == rpc.CodeNotFound
		if isOlderServer || time.Since(heardAt) > askTimeout {
			return nil
		}
		return err
	})
}
