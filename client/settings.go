package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// Setting is one cluster setting.
type Setting struct {
	Name        string          `json:"name"`
	Description string          `json:"description"`
	Value       json.RawMessage `json:"value"`
	Default     json.RawMessage `json:"default"`
	Overridden  bool            `json:"overridden"`
	Held        json.RawMessage `json:"held,omitempty" doc:"A restored backup's value, which is not in force until it is set"`
}

// SettingList is the current version of the cluster settings.
type SettingList struct {
	Version  uint64    `json:"version"`
	Settings []Setting `json:"settings"`
}

// SettingsChange changes several settings atomically.
type SettingsChange struct {
	Set       map[string]any `json:"set,omitempty" doc:"New values by name"`
	Unset     []string       `json:"unset,omitempty" doc:"Settings to reset to their defaults"`
	IfVersion *uint64        `json:"if_version,omitempty" doc:"Refuse the change unless this is the current version"`
	Comment   string         `json:"comment,omitempty"`

	AcceptDataLoss bool `json:"accept_data_loss,omitempty" doc:"Change storage.s3 even if the new bucket lacks stored files"`
}

// Versioned names something that has a history.
type Versioned string

// The things that have a history.
const (
	VersionedPolicy   Versioned = "policy"
	VersionedSettings Versioned = "settings"
)

// Revision describes one version. Version 0 is that of a new cluster.
type Revision struct {
	Version   uint64    `json:"version"`
	Time      time.Time `json:"time,omitzero"`
	Principal string    `json:"principal,omitempty"`
	Comment   string    `json:"comment,omitempty"`
	Changed   []string  `json:"changed,omitempty" doc:"In the history of the settings: those that differ from the previous version"`
}

// RevisionList is a history, oldest first.
type RevisionList struct {
	Revisions []Revision `json:"revisions"`
}

// RevisionDiff compares two versions.
type RevisionDiff struct {
	From uint64 `json:"from"`
	To   uint64 `json:"to"`
	Diff string `json:"diff" doc:"In unified format; empty if the versions are equal"`
}

// RevisionRollback selects the version to return to.
type RevisionRollback struct {
	Version *uint64 `json:"version,omitempty" doc:"Default: the version before the current one"`

	IfVersion uint64 `json:"if_version,omitempty" doc:"Refuse to undo a version after this one"`
}

// Settings returns every cluster setting.
func (c *Client) Settings(ctx context.Context) (*SettingList, error) {
	return getAs[SettingList](ctx, c, "list settings", "/v1/settings", nil)
}

// ChangeSettings applies all of a change or none, and returns the current version.
func (c *Client) ChangeSettings(ctx context.Context, change SettingsChange, opts ...CallOption) (*Revision, error) {
	if change.Set["storage.s3"] != nil { // the server may list the whole bucket
		return postLong[Revision](ctx, c, "change settings", "/v1/settings", change, opts)
	}
	return mutateAs[Revision](ctx, c, "change settings", http.MethodPost, "/v1/settings", change, opts)
}

// SetSetting is ChangeSettings for one setting.
func (c *Client) SetSetting(ctx context.Context, name string, value any, opts ...CallOption) (*Revision, error) {
	return c.ChangeSettings(ctx, SettingsChange{Set: map[string]any{name: value}}, opts...)
}

// Revisions returns the last 100 versions of the policy or the settings.
func (c *Client) Revisions(ctx context.Context, of Versioned) (*RevisionList, error) {
	return getAs[RevisionList](ctx, c, "list versions", "/v1/"+string(of)+"/history", nil)
}

// DiffRevisions compares two versions. A nil to is the current version, and a nil
// from the one before to.
func (c *Client) DiffRevisions(ctx context.Context, of Versioned, from, to *uint64) (*RevisionDiff, error) {
	query := url.Values{}
	for name, v := range map[string]*uint64{"from": from, "to": to} {
		if v != nil {
			query.Set(name, strconv.FormatUint(*v, 10))
		}
	}
	return getAs[RevisionDiff](ctx, c, "compare versions", "/v1/"+string(of)+"/diff", query)
}

// RollBack restores a version, or the previous one if nil, as a new version.
func (c *Client) RollBack(ctx context.Context, of Versioned, version *uint64, opts ...CallOption) (*Revision, error) {
	return mutateAs[Revision](ctx, c, "roll back", http.MethodPost, "/v1/"+string(of)+"/rollback", RevisionRollback{Version: version}, opts)
}
