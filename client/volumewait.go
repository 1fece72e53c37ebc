package client

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"
)

// publishPoll stays well within the default rate limit.
const publishPoll = 2 * time.Second

// awaitPublishing waits for the volumes of a problem with ReasonPublishing. It returns nil
// only if all their changes are published.
func (c *Client) awaitPublishing(ctx context.Context, workspace string, pending *Problem) error {
	reportNotice(ctx, http.Header{NoticeHeader: {"publishing the changes to its volumes takes a while"}})
	for _, field := range pending.Errors {
		failure, err := c.awaitVolume(ctx, field.Location)
		if err != nil {
			return fmt.Errorf("%w\nwait for that: %v", pending, err)
		}
		if failure != "" {
			detail := fmt.Sprintf("workspace %s was deleted, but volume %s may lack its changes: %s", workspace, field.Location, failure)
			return &Problem{Type: pending.Type, Title: pending.Title, Status: pending.Status, Detail: detail}
		}
	}
	return nil
}

// awaitVolume waits while a volume is publishing, and says why that has failed, if it has.
func (c *Client) awaitVolume(ctx context.Context, name string) (failure string, err error) {
	earlier := "" // the notice of a rollback that concerns other changes
	for {
		v, err := c.Volume(ctx, name)
		switch {
		case err != nil:
			return "", err
		case v.State == VolumePublishing:
			earlier = v.Notice
		case v.State == VolumeUnpublished, v.RolledBack && v.Notice != earlier:
			return cmp.Or(v.Notice, "they are on node "+v.UnsavedOn+", which is down"), nil
		default:
			return "", nil
		}
		select {
		case <-time.After(publishPoll):
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
}
