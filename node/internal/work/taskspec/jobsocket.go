package taskspec

import (
	"path"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

func convertJobSocket(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	taken := func(s fsm.Secret) bool { return s.Name == path.Base(client.JobSocketPath) }
	switch {
	case !t.JobSocket:
		return
	case !t.HostAccount:
		f.Add("job_socket", "needs host_account")
	case coversSecretsDir(spec) || slices.ContainsFunc(spec.Secrets, taken):
		f.Add("job_socket", "%s conflicts with a mount, a secret or the scratch directory", client.JobSocketPath)
	}
	spec.JobSocket = new(fsm.JobSocket)
}

func showJobSocket(spec *fsm.Spec, t *client.TaskSpec) { t.JobSocket = spec.JobSocket != nil }

// admitJobSocket records the credential behind a new spec's socket. A stored spec keeps its own.
func (s *Admitter) admitJobSocket(c *pipeline.Caller, spec *fsm.Spec) *problem.Error {
	if spec.JobSocket == nil || spec.JobSocket.Since != 0 {
		return nil
	}
	if c.Task != nil {
		spec.JobSocket = c.Task.Spec.JobSocket
		return nil
	}
	// One view for both, or a session that has just been ended could record the new count.
	view := s.Host.State.View()
	user, _ := fsm.Users.Get(view, strings.TrimPrefix(c.Principal, "user:"))
	if _, live := fsm.Sessions.Get(view, c.Session); c.Session != "" && !live {
		return problem.New(client.CodeUnauthenticated, "the session has ended: sign in again")
	}
	spec.JobSocket = &fsm.JobSocket{Since: s.Host.State.Now(), SignOuts: user.SignOuts, Token: c.Token.ID, Scopes: c.Scopes}
	return nil
}
