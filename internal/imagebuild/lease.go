package imagebuild

import (
	"context"
	"sync"
	"time"

	"holdfast/client"
)

const (
	// Lease is the TTL for a workspace that must not outlive the process that uses it.
	Lease = 3 * time.Minute
	// renewInterval lets several renewals in a row fail.
	renewInterval = 30 * time.Second
)

// KeepAlive renews the Lease of a workspace until stop is called, which may be done more than once.
func KeepAlive(api *client.Client, workspace string) (stop func()) {
	return keepAlive(api, workspace, &held{})
}

func keepAlive(api *client.Client, workspace string, saves *held) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var renewing sync.WaitGroup
	renewing.Go(func() {
		ticker := time.NewTicker(renewInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				renew(ctx, api, workspace, saves)
			}
		}
	})
	return func() {
		cancel()
		renewing.Wait()
	}
}

func renew(ctx context.Context, api *client.Client, workspace string, saves *held) {
	ctx, cancel := context.WithTimeout(ctx, renewInterval)
	defer cancel()
	options := client.WorkspaceOptions{TTL: new(client.Duration(Lease))}
	_, _ = api.UpdateWorkspace(ctx, workspace, options) // the next one tries again
	saves.renew(ctx, api)
}
