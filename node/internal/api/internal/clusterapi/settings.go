package clusterapi

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/security/identity"
)

func (s *Routes) registerSettings(server *core.Server) {
	core.Register(server, core.Operation{
		ID: "list-settings", Access: core.ForAuditor, Method: http.MethodGet, Path: "/v1/settings", Tag: "cluster",
		Summary: "List the cluster settings", Problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
		Description: "Returns each setting with its value, default and description.",
	}, s.listSettings)
	core.Register(server, core.Operation{
		ID: "change-settings", Access: core.ForAdmin, Method: http.MethodPost, Path: "/v1/settings", Tag: "cluster",
		Summary: "Change cluster settings", Mutation: true, Body: client.SettingsChange{}, MaxBody: 4 * fsm.MaxSettingsBytes,
		Problems:    []string{client.CodeUnavailable, client.CodeConflict},
		Description: "Applies set and unset as one version, or nothing.",
	}, s.changeSettings)
}

func (s *Routes) listSettings(ctx context.Context, _ *core.Call, in *core.ReadInput) (*core.Reply[client.SettingList], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	view := s.state.View()
	list := client.SettingList{Version: fsm.LatestRevision(view, fsm.SettingsHistory).Version}
	for _, def := range settings.All() {
		v := client.Setting{Name: def.Name, Description: def.Description, Value: def.Default, Default: def.Default}
		if row, ok := fsm.SettingValues.Get(view, def.Name); ok {
			v.Value, v.Overridden = json.RawMessage(row.JSON), true
		}
		if row, _ := fsm.InheritedSettings.Get(view, def.Name); row.Held {
			v.Held = json.RawMessage(row.JSON)
		}
		list.Settings = append(list.Settings, v)
	}
	return &core.Reply[client.SettingList]{Freshness: fresh, Body: list}, err
}

func (s *Routes) changeSettings(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.Revision], error) {
	var req client.SettingsChange
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	var raw struct{ Set map[string]json.RawMessage } // req.Set rounds large integers
	if err := json.Unmarshal(in.RawBody, &raw); err != nil {
		return nil, err
	}
	names := append(slices.Sorted(maps.Keys(req.Set)), req.Unset...)
	if len(names) == 0 {
		return nil, problem.InvalidAt("body", "name at least one setting to set or unset")
	}
	change := fsm.ChangeSettings{IfVersion: req.IfVersion, Comment: req.Comment}
	for i, name := range names {
		row, err := settings.Parse(name, raw.Set[name])
		if err == nil {
			err = settings.CheckChange(s.state, row)
		}
		if err != nil {
			return nil, problem.New(client.CodeInvalid, "%.64s: %s", name, err)
		}
		if p := problem.FromResult(s.state.RequireLevel(settings.FeatureLevel(row), "this value of "+name)); p != nil {
			return nil, p
		}
		if slices.Contains(names[:i], name) {
			return nil, problem.InvalidAt("body.unset", "%s is named twice", name)
		}
		if err := s.identity.CheckRoleNames(ctx, row); err != nil {
			return nil, err
		}
		change.Set = append(change.Set, row)
	}
	c.Target = strings.Join(names, ",")
	if !req.AcceptDataLoss {
		if err := s.blobs.CheckBucketChange(ctx, change); err != nil {
			return nil, err
		}
	}
	var index uint64
	err := s.changeRights(ctx, c, func() (err error) {
		index, _, err = s.ProposeChange(ctx, c, fsm.CmdChangeSettings, in.Key, change)
		return err
	})
	return s.latestRevision(index, fsm.SettingsHistory), err
}

// changeRights applies a change of the settings, among which the identity providers give roles.
func (s *Routes) changeRights(ctx context.Context, c *core.Call, apply func() error) error {
	notice, err := s.identity.ChangeRights(ctx, identity.RightsChange{Caller: c.Caller}, apply)
	c.AddNotice(notice)
	return err
}
