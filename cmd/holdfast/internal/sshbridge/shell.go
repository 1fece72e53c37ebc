package sshbridge

import (
	"context"
	"errors"
	"net/http"

	"holdfast/client"
)

// loginScript gives a session the environment of a login, and starts the user's shell. It needs
// only /bin/sh. It is in a variable, so that the audit log has space for the user's own command.
//
// It starts in the home directory, because scp sends "~/name" as "name". /bin/sh in /etc/passwd is
// what tools write when nobody chose a shell. The shell is not a login shell, whose /etc/profile
// would replace the image's PATH.
const loginScript = `unset SSH_LOGIN
{
	cd
	while read -r _key _uid _; do [ "$_key" = Uid: ] && break; done </proc/self/status
	while IFS=: read -r _name _ _id _ _ _ _shell; do [ "$_id" = "$_uid" ] && break; done </etc/passwd
	[ -t 0 ] && export SSH_TTY="$(tty)"
} 2>/dev/null
[ "$_id" = "$_uid" ] || _name= _shell=
case $_shell in /bin/sh | */nologin | */false) _shell= ;; esac
[ -x "$_shell" ] || _shell=$(command -v bash || echo /bin/sh)
export USER="${_name:-${USER:-$_uid}}" SHELL="${SHELL:-$_shell}"
export LOGNAME="$USER" SSH_CLIENT='127.0.0.1 0 22' SSH_CONNECTION='127.0.0.1 0 127.0.0.1 22'
exec "$SHELL" "$@"`

// useShell makes the user's shell the session's command.
func (s *session) useShell(args ...string) {
	s.request.Env["SSH_LOGIN"] = loginScript
	s.request.Command = append([]string{"/bin/sh", "-c", `eval "$SSH_LOGIN"`, "ssh"}, args...)
}

// call runs the command. A server of a release without ExecRequest.SSH runs it as it does any other.
func (s *session) call(ctx context.Context, streams client.ExecStreams) (*client.ExecResult, error) {
	req := s.request
	result, err := s.Exec(ctx, req, new(streams))
	refusal, refused := errors.AsType[*client.Problem](err)
	if !refused || refusal.Status != http.StatusBadRequest { // as for an unknown field
		return result, err
	}
	req.SSH = nil
	return s.Exec(ctx, req, &streams)
}
