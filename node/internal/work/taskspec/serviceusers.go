package taskspec

import (
	"cmp"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/lib/display"
)

const maxShownUsers = 100

// UsersOfTask returns the running work that a task serves, or nil.
func UsersOfTask(state *fsm.State, task *fsm.TaskView) *client.ServiceUsers {
	return usersOf(state, display.NamespaceOf(task), func(user *fsm.TaskView, s fsm.Service) bool {
		if !s.Step {
			return s.Task == task.ID && s.Attempt == task.Attempt
		}
		serving, err := state.ServingAttempt(user.ID, s.Target)
		return err == nil && serving.Task == task.ID
	})
}

// UsersOfWorkspace returns the running work that has a workspace among its services, or nil.
func UsersOfWorkspace(state *fsm.State, w fsm.Workspace) *client.ServiceUsers {
	return usersOf(state, w.Namespace, func(_ *fsm.TaskView, s fsm.Service) bool {
		return s.Target == w.Name && s.CreatedAt == w.Original().CreatedAt
	})
}

func usersOf(state *fsm.State, namespace string, isTarget func(user *fsm.TaskView, s fsm.Service) bool) *client.ServiceUsers {
	counts := map[client.ServiceUser]int{}
	ofStep := map[fsm.StepRef]*fsm.Spec{} // its tasks have the same services
	for _, task := range state.RunningServiceUsers(namespace) {
		user, step := client.ServiceUser{Kind: "task", Name: task.ID.String()}, task.Shape.Step
		spec := ofStep[step]
		if spec == nil || step.Job == 0 {
			spec = new(fsm.Spec)
			_ = fsm.Unmarshal(task.SpecBytes, spec) // it was checked at its submission
			ofStep[step] = spec
		}
		if step.Job != 0 {
			user = client.ServiceUser{Kind: "job", Name: step.Job.String()}
		} else if spec.Workspace != "" {
			user = client.ServiceUser{Kind: "workspace", Name: spec.Workspace}
		}
		if slices.ContainsFunc(spec.Services, func(s fsm.Service) bool { return isTarget(task, s) }) {
			counts[user]++
		}
	}
	if len(counts) == 0 {
		return nil
	}
	var users client.ServiceUsers
	for user, tasks := range counts {
		user.Tasks = tasks
		users = append(users, user)
	}
	slices.SortFunc(users, func(a, b client.ServiceUser) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	return new(users[:min(len(users), maxShownUsers)])
}
