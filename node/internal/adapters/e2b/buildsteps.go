package e2b

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/internal/imagebuild"
	"holdfast/internal/lazyregexp"
)

var accountName = lazyregexp.New(`^[a-zA-Z_][\w.-]{0,31}$`)

// addUserScript adds the account $1 if it is missing. Not every image has useradd, or chown.
const addUserScript = `
grep -q "^$1:" /etc/passwd && exit
id=1000
while grep -qs "^[^:]*:[^:]*:$id:" /etc/passwd /etc/group; do id=$((id + 1)); done
echo "$1:x:$id:$id::/home/$1:/bin/bash" >>/etc/passwd || exit
grep -qs "^$1:" /etc/group || echo "$1:x:$id:" >>/etc/group
[ ! -e /etc/shadow ] || grep -q "^$1:" /etc/shadow || echo "$1:*:::::::" >>/etc/shadow
mkdir -p "/home/$1" || exit
cp -Rn /etc/skel/. "/home/$1" 2>/dev/null
! command -v chown >/dev/null || chown -hR "$id:$id" "/home/$1"`

// The following scripts are for a sandbox with real users. They give the default one what it has on E2B.
const (
	// sudoersScript leaves alone the file that a later package may bring.
	sudoersScript = `
rule='user ALL=(ALL:ALL) NOPASSWD: ALL'
if [ -e /etc/sudoers ] && ! grep -q '^[#@]includedir  */etc/sudoers.d' /etc/sudoers; then
	grep -qxF "$rule" /etc/sudoers || echo "$rule" >>/etc/sudoers
elif [ ! -e /etc/sudoers.d/user ]; then
	mkdir -p /etc/sudoers.d && (umask 337 && echo "$rule" >/etc/sudoers.d/user)
fi
`
	// finishScript changes only what it must, since each change copies a file out of the base image.
	finishScript = sudoersScript + `
for group in sudo wheel; do
	grep -q "^$group:" /etc/group && usermod -aG $group user 2>/dev/null && break
done
mkdir -p /code /home/user || exit
if command -v find >/dev/null; then
	find /home/user ! -user user -exec chown -h "user:$(id -g user)" {} + || exit
	find /usr/local -type d ! -perm -777 -exec chmod a+rwx {} + 2>/dev/null
elif command -v chown >/dev/null; then
	chown -hR "user:$(id -g user)" /home/user || exit
fi
! command -v chmod >/dev/null || chmod 777 /code`
	// dockerGroupScript gives no more than sudo does.
	dockerGroupScript = ` || exit
id -nG user | grep -qw docker || sed -i -e '/^docker:.*[^:]$/s/$/,/' -e '/^docker:/s/$/user/' /etc/group`
)

// step is an instruction of a build, with the arguments that the SDKs give it.
type step struct {
	Type      string
	Args      []string
	Force     bool
	FilesHash string

	// The SDK has acted on these when it uploaded the files.
	ForceUpload, ResolveSymlinks, Gzip ignored `json:",omitzero"`
}

func (s step) arg(i int) string {
	if i < len(s.Args) {
		return s.Args[i]
	}
	return ""
}

func (s step) check() error {
	switch s.Type {
	case "RUN", "WORKDIR", "USER":
		if s.arg(0) == "" {
			return fmt.Errorf("%s needs an argument", s.Type)
		}
	case "ENV":
		if len(s.Args)%2 != 0 {
			return errors.New("ENV needs pairs of names and values")
		}
	case "COPY":
		if s.arg(1) == "" || !filesHash.MatchString(s.FilesHash) {
			return errors.New("COPY needs a source, a destination and the hash of its files")
		}
		_, err := s.mode()
		return err
	default:
		return fmt.Errorf("holdfast does not support steps of the type %.20q", s.Type)
	}
	return nil
}

func (s step) mode() (*fs.FileMode, error) {
	if s.arg(3) == "" {
		return nil, nil
	}
	mode, err := strconv.ParseUint(s.arg(3), 8, 12)
	if err != nil {
		return nil, fmt.Errorf("the mode %.20q is not octal", s.arg(3))
	}
	return new(fs.FileMode(mode)), nil
}

// copiedRoot returns what a source of COPY names or, for a pattern, the directory
// before its first wildcard. The upload has only the files that match.
func copiedRoot(source string) string {
	source = strings.ReplaceAll(source, `\`, "/")
	if wildcard := strings.IndexAny(source, "*?[{"); wildcard >= 0 {
		source, _ = path.Split(source[:wildcard])
	}
	return path.Clean(source)
}

// prepare gives a base E2B's default user and directory, unless an earlier build has.
func (b *templateBuild) prepare(ctx context.Context, spec *client.TaskSpec) error {
	config := &b.builder.Config
	if !strings.HasPrefix(spec.Image, builtImages) {
		config.User = cmp.Or(spec.User, defaultUser)
		config.WorkingDir = "/"
		script := "[ -e /tmp ] || mkdir -m 1777 /tmp\n(" + setUpScript + ") >/dev/null"
		if b.builder.HasUsers() {
			script += sudoersScript
		}
		script += addUserScript
		if err := b.builder.Run(ctx, imagebuild.Command{Args: []string{"/bin/sh", "-c", script, "sh", defaultUser}, User: "0"}); err != nil {
			return err
		}
		config.WorkingDir = home
	}
	if spec.WorkDir != "" && spec.WorkDir != config.WorkingDir {
		return b.builder.Chdir(ctx, spec.WorkDir)
	}
	return nil
}

// finish follows the last step. On the native runtime, the one user owns everything already.
func (b *templateBuild) finish(ctx context.Context) error {
	if !b.builder.HasUsers() {
		return nil
	}
	config := &b.builder.Config
	defer func(dir string) { config.WorkingDir = dir }(config.WorkingDir)
	config.WorkingDir = "/" // a step may have removed the other
	script := "PATH=$PATH:/usr/sbin:/usr/bin:/sbin:/bin\n(" + addUserScript + ") || exit" + finishScript
	if b.from.Spec.Docker {
		script += dockerGroupScript
	}
	return b.builder.Run(ctx, imagebuild.Command{Args: []string{"/bin/sh", "-c", script, "sh", defaultUser}, User: "0"})
}

func (b *templateBuild) apply(ctx context.Context, s step) error {
	s, err := b.expand(ctx, s)
	if err != nil {
		return err
	}
	builder := b.builder
	builder.NoCache = builder.NoCache || s.Force
	switch s.Type {
	case "RUN":
		return builder.Run(ctx, imagebuild.Command{Args: loginShell(s.arg(0)), User: s.arg(1)})
	case "COPY":
		mode, _ := s.mode() // it was checked
		archive := b.uploaded(ctx, b.names[0], s.FilesHash)
		owner := cmp.Or(s.arg(2), builder.Config.User) // unlike in a Dockerfile
		return builder.Copy(ctx, imagebuild.Copy{Archive: archive, Sources: []string{copiedRoot(s.arg(0))}, Dest: s.arg(1), Mode: mode, Chown: owner})
	case "WORKDIR":
		return builder.Chdir(ctx, s.arg(0))
	case "USER":
		builder.Config.User = s.arg(0)
		if name := s.arg(0); accountName.MatchString(name) && name != "root" {
			return builder.Run(ctx, imagebuild.Command{Args: []string{"/bin/sh", "-c", addUserScript, "sh", name}, User: "0"})
		}
	case "ENV":
		for i := 0; i < len(s.Args); i += 2 {
			builder.Setenv(s.Args[i], s.Args[i+1])
			delete(b.env, s.Args[i])
		}
	}
	return nil
}
