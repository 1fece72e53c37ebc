package client

import (
	"context"
	"net/http"
	"time"
)

// VolumeUse is what an attempt has done with a volume.
type VolumeUse struct {
	Name      string `json:"name"`
	Read      uint64 `json:"read" doc:"The version that it started from"`
	Published uint64 `json:"published,omitempty" doc:"The last version that it made"`
	Continued bool   `json:"continued,omitempty" doc:"It started with what an earlier attempt of the task had written"`
}

// VolumeVersion is a version that a volume still has.
type VolumeVersion struct {
	Version     uint64    `json:"version"`
	SizeBytes   int64     `json:"size_bytes" doc:"As a tar"`
	PublishedAt time.Time `json:"published_at"`
	PublishedBy string    `json:"published_by"`
}

// VolumeReader is unfinished work that has a volume as ro or as a cache.
type VolumeReader struct {
	Kind    string  `json:"kind" enum:"task,job,workspace"`
	Name    string  `json:"name" doc:"The ID of a task or job, or the name of a workspace"`
	Version *uint64 `json:"version,omitempty" doc:"What it reads, if that is known"`
}

// VolumeHistory lists a volume's versions, and who reads them.
type VolumeHistory struct {
	Versions []VolumeVersion `json:"versions" doc:"The latest first"`
	Readers  []VolumeReader  `json:"readers" doc:"At most 1,000"`
}

// VolumeRestore names the version to go back to.
type VolumeRestore struct {
	Version uint64 `json:"version" minimum:"1"`
}

// VolumeHistory returns the versions that RestoreVolume can bring back.
func (c *Client) VolumeHistory(ctx context.Context, name string) (*VolumeHistory, error) {
	return getAs[VolumeHistory](ctx, c, "list a volume's versions", volumePath(name)+"/history", nil)
}

// RestoreVolume publishes the files of an earlier version as the next one.
func (c *Client) RestoreVolume(ctx context.Context, name string, version uint64, opts ...CallOption) (*Volume, error) {
	return mutateAs[Volume](ctx, c, "restore volume", http.MethodPost, volumePath(name)+"/restore", VolumeRestore{version}, opts)
}

// DiscardVolumeChanges gives up what a volume's last writer could not publish.
func (c *Client) DiscardVolumeChanges(ctx context.Context, name string, opts ...CallOption) (*Volume, error) {
	return mutateAs[Volume](ctx, c, "discard a volume's changes", http.MethodPost, volumePath(name)+"/discard", nil, opts)
}
