package clusterapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/rogpeppe/go-internal/diff"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/framework/settings"
)

// versioned serves the history of the policy or the settings.
type versioned struct {
	*Routes
	name    string
	history *fsm.Table[fsm.Revision]
	// restore validates a revision and returns the command that restores it.
	restore func(fsm.Revision) (fsm.CommandType, any, error)
}

func (s *Routes) registerRevisions(server *core.Server) {
	problems := []string{client.CodeUnavailable, client.CodeNotFound}
	for _, v := range []versioned{
		{s, "policy", fsm.PolicyHistory, s.policyRollback}, {s, "settings", fsm.SettingsHistory, settingsRollback},
	} {
		core.Register(server, core.Operation{
			ID: "list-" + v.name + "-history", Access: core.ForAuditor, Method: http.MethodGet, Path: "/v1/" + v.name + "/history", Tag: "cluster",
			Summary: "List the versions of the " + v.name, Description: "The last 100 versions are kept.", Problems: []string{client.CodeUnavailable},
		}, v.listRevisions)
		core.Register(server, core.Operation{
			ID: "diff-" + v.name, Access: core.ForAuditor, Method: http.MethodGet, Path: "/v1/" + v.name + "/diff", Tag: "cluster",
			Summary: "Compare two versions of the " + v.name, Description: "The parameters from and to select the two versions.", Problems: problems,
		}, v.diffRevisions)
		core.Register(server, core.Operation{
			ID: "rollback-" + v.name, Access: core.ForAdmin, Method: http.MethodPost, Path: "/v1/" + v.name + "/rollback", Tag: "cluster",
			Summary: "Restore an earlier version of the " + v.name, Description: "Stores the earlier content as a new version. The body {} selects the previous version.",
			Mutation: true, Body: client.RevisionRollback{}, Problems: slices.Concat(problems, []string{client.CodeConflict}),
		}, v.rollBack)
	}
}

func (s *Routes) policyRollback(r fsm.Revision) (fsm.CommandType, any, error) {
	return fsm.CmdRollBackPolicy, fsm.RollBackPolicy{Version: r.Version}, s.grants.Validate(r.Policy)
}

func settingsRollback(r fsm.Revision) (fsm.CommandType, any, error) {
	for _, row := range r.Settings {
		if _, err := settings.Parse(row.Name, []byte(row.JSON)); err != nil {
			return 0, nil, fmt.Errorf("%s: %w", row.Name, err)
		}
	}
	return fsm.CmdChangeSettings, fsm.ChangeSettings{Set: r.Settings, Replace: true, Comment: fmt.Sprintf("rollback to version %d", r.Version)}, nil
}

func revisionOf(r fsm.Revision) client.Revision {
	out := client.Revision{Version: r.Version, Principal: r.Principal, Comment: r.Comment}
	if r.At != 0 {
		out.Time = time.Unix(0, r.At).UTC()
	}
	return out
}

func (s *Routes) latestRevision(index uint64, history *fsm.Table[fsm.Revision]) *core.Reply[client.Revision] {
	return &core.Reply[client.Revision]{Freshness: core.Freshness{Index: index}, Body: revisionOf(fsm.LatestRevision(s.state, history))}
}

func (v versioned) revision(version uint64) (fsm.Revision, error) {
	if version == 0 {
		return fsm.Revision{}, nil
	}
	for r := range v.history.Scan(v.state, "", "") {
		if r.Version == version {
			return r, nil
		}
	}
	return fsm.Revision{}, problem.New(client.CodeNotFound, "no version %d of the %s: see 'holdfast %[2]s history'", version, v.name)
}

func (v versioned) listRevisions(ctx context.Context, _ *core.Call, in *core.ReadInput) (*core.Reply[client.RevisionList], error) {
	fresh, err := v.Barrier(ctx, in.ReadParams)
	list := client.RevisionList{Revisions: []client.Revision{}}
	var previous fsm.Revision
	for r := range v.history.Scan(v.state, "", "") {
		out := revisionOf(r)
		if r.Version == previous.Version+1 { // the oldest may have lost its predecessor
			out.Changed = changedSettings(previous.Settings, r.Settings)
		}
		list.Revisions, previous = append(list.Revisions, out), r
	}
	return &core.Reply[client.RevisionList]{Freshness: fresh, Body: list}, err
}

func changedSettings(from, to []fsm.Setting) (names []string) {
	for _, row := range slices.Concat(from, to) {
		if !slices.Contains(from, row) || !slices.Contains(to, row) {
			names = append(names, row.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

type revisionDiffInput struct {
	core.ReadParams
	From uint64 `query:"from" doc:"Default: the version before to"`
	To   uint64 `query:"to" doc:"Default: the current version"`
}

func (v versioned) diffRevisions(ctx context.Context, c *core.Call, in *revisionDiffInput) (*core.Reply[client.RevisionDiff], error) {
	fresh, err := v.Barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	if c.R.URL.Query().Get("to") == "" {
		in.To = fsm.LatestRevision(v.state, v.history).Version
	}
	if c.R.URL.Query().Get("from") == "" {
		in.From = max(in.To, 1) - 1
	}
	to, err := v.revision(in.To)
	if err != nil {
		return nil, err
	}
	from, err := v.revision(in.From)
	text := diff.Diff(fmt.Sprint(v.name, "@", in.From), revisionText(from), fmt.Sprint(v.name, "@", in.To), revisionText(to))
	return &core.Reply[client.RevisionDiff]{Freshness: fresh, Body: client.RevisionDiff{From: in.From, To: in.To, Diff: string(text)}}, err
}

func revisionText(r fsm.Revision) []byte {
	text := bytes.NewBufferString(r.Policy)
	for _, row := range r.Settings {
		text.WriteString(row.Name + ": ")
		_ = json.Indent(text, []byte(row.JSON), "", "  ") // validated before it was stored
		text.WriteByte('\n')
	}
	return text.Bytes()
}

func (v versioned) rollBack(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.Revision], error) {
	var req client.RevisionRollback
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	// The ID comes from the request, so a retry does not undo the rollback.
	id, err := v.ChangeID(c, in.Key, req)
	if err != nil {
		return nil, err
	}
	if _, err := v.Barrier(ctx, core.ReadParams{}); err != nil {
		return nil, err
	}
	current := fsm.LatestRevision(v.state, v.history)
	if req.Version == nil {
		if current.Version == 0 {
			return nil, problem.New(client.CodeNotFound, "no change to the %s to roll back", v.name)
		}
		req.Version = new(current.Version - 1)
	}
	c.Target = fmt.Sprint("version ", *req.Version)
	old, err := v.revision(*req.Version)
	if err != nil {
		return nil, err
	}
	undoesUnseen := req.IfVersion != 0 && current.Version != req.IfVersion && !bytes.Equal(revisionText(current), revisionText(old)) // a retry undoes nothing
	if undoesUnseen {
		return nil, problem.New(client.CodeConflict, "version %d of the %s is newer than the one that you saw: look at it, and roll back again", current.Version, v.name)
	}
	command, body, err := v.restore(old)
	if err != nil {
		return nil, problem.InvalidAt("body.version", "version %d is not valid in this release: %s", old.Version, err)
	}
	if change, ofSettings := body.(fsm.ChangeSettings); ofSettings {
		if err := v.blobs.CheckBucketChange(ctx, change); err != nil {
			return nil, err
		}
	}
	var index uint64
	err = v.changeRights(ctx, c, func() (err error) {
		_, index, err = v.ProposeAs(ctx, c, id, command, body)
		return err
	})
	if err != nil {
		return nil, err
	}
	_, _ = v.Barrier(ctx, core.ReadParams{}) // the rollback stands even if this node lags
	return v.latestRevision(index, v.history), nil
}
