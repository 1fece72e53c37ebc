package api

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/identity"
	"holdfast/node/internal/settings"
)

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "list-settings", access: forAuditor, method: http.MethodGet, path: "/v1/settings", tag: "cluster",
			summary: "List the cluster settings", problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
			description: "Returns each setting with its value, default and description.",
		}, s.listSettings)
		register(s, operation{
			id: "change-settings", access: forAdmin, method: http.MethodPost, path: "/v1/settings", tag: "cluster",
			summary: "Change cluster settings", mutation: true, body: client.SettingsChange{}, maxBody: 4 * fsm.MaxSettingsBytes,
			problems:    []string{client.CodeUnavailable, client.CodeConflict},
			description: "Applies set and unset as one version, or nothing.",
		}, s.changeSettings)
	})
}

func (s *server) listSettings(ctx context.Context, _ *call, in *readInput) (*reply[client.SettingList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	view := s.host.State.View()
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
	return &reply[client.SettingList]{fresh, list}, err
}

func (s *server) changeSettings(ctx context.Context, c *call, in *bodyInput) (*reply[client.Revision], error) {
	var req client.SettingsChange
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	var raw struct{ Set map[string]json.RawMessage } // req.Set rounds large integers
	if err := json.Unmarshal(in.RawBody, &raw); err != nil {
		return nil, err
	}
	names := append(slices.Sorted(maps.Keys(req.Set)), req.Unset...)
	if len(names) == 0 {
		return nil, invalidAt("body", "name at least one setting to set or unset")
	}
	change := fsm.ChangeSettings{IfVersion: req.IfVersion, Comment: req.Comment}
	for i, name := range names {
		row, err := settings.Parse(name, raw.Set[name])
		if err != nil {
			return nil, newProblem(client.CodeInvalid, "%.64s: %s", name, err)
		}
		if slices.Contains(names[:i], name) {
			return nil, invalidAt("body.unset", "%s is named twice", name)
		}
		if err := identity.Feature.Of(s.host).CheckRoleNames(ctx, row); err != nil {
			return nil, err
		}
		change.Set = append(change.Set, row)
	}
	c.target = strings.Join(names, ",")
	index, _, err := s.proposeChange(ctx, c, fsm.CmdChangeSettings, in.Key, change)
	return s.latestRevision(index, fsm.SettingsHistory), err
}
