package manager

import (
	"context"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/workspace"
)

// leaveOutVolumes removes the volumes from the spec that a launch comes with, which may be nil.
func leaveOutVolumes(l *workspace.Launch, earlier *fsm.Spec) {
	if earlier == nil || len(earlier.Shape.Volumes) == 0 {
		return
	}
	earlier.Shape.Volumes = nil
	if l.Memory != "" {
		l.Memory = ""
		l.Notice = workcopy.JoinNotices(l.Notice, "it starts without the saved processes, which need the volumes")
	}
}

// submitNew is submitLaunch that names the volumes which the caller has not asked for, also if one of them is held.
func (m *Manager) submitNew(ctx context.Context, c *Request, id fsm.RequestID, l *workspace.Launch, asked []client.VolumeMount) (*client.Workspace, error) {
	var inherited []string
	held := false
	for _, mount := range taskspec.Show(l.Spec).Volumes {
		if slices.ContainsFunc(asked, func(own client.VolumeMount) bool { return own.Name == mount.Name }) {
			continue
		}
		inherited = append(inherited, mount.String())
		v, _ := fsm.FindVolume(m.Host.State, c.Namespace, mount.Name)
		held = held || mount.Mode == client.VolumeReadWrite && v.Holder != fsm.VolumeHolder{}
	}
	var notice string
	if len(inherited) > 0 && l.Create.Replaces == 0 {
		notice = "it inherits the volumes " + strings.Join(inherited, ", ") + ", which --no-volumes leaves out"
	}
	l.Notice = workcopy.JoinNotices(l.Notice, notice, workspace.HomeNotice(l.Spec))
	w, err := m.submitLaunch(ctx, c, id, l)
	if err != nil && held && problem.From(err).Code() == client.CodeConflict {
		return nil, problem.New(client.CodeConflict, "%s", workcopy.JoinNotices(problem.From(err).Detail, notice))
	}
	return w, err
}
