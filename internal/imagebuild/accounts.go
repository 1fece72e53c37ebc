package imagebuild

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/moby/sys/user"

	"holdfast/client"
	"holdfast/internal/lazyregexp"
)

const (
	maxAccountBytes = 1 << 20
	maxAccounts     = 50_000 // each takes more memory than its line
)

// readAccounts reads a file as it is now, since a step may have added an account.
func (b *Builder) readAccounts(ctx context.Context, file string) (io.Reader, error) {
	var content []byte
	f, err := b.api.ReadWorkspaceFile(b.asRoot(ctx), b.workspace.name, file)
	if err == nil {
		content, err = io.ReadAll(io.LimitReader(f, maxAccountBytes))
		f.Close()
	}
	if err != nil && !client.IsNotFound(err) {
		return nil, err
	}
	if bytes.Count(content, []byte("\n"))+bytes.Count(content, []byte(",")) > maxAccounts {
		return nil, fmt.Errorf("%s has more than %d entries", file, maxAccounts)
	}
	return bytes.NewReader(content), nil
}

// lookUpUser returns the IDs and the home of a command's USER[:GROUP].
func (b *Builder) lookUpUser(ctx context.Context, name string) (*user.ExecUser, error) {
	users, err := b.readAccounts(ctx, "/etc/passwd")
	if err != nil {
		return nil, err
	}
	var groups io.Reader
	if strings.Contains(name, ":") {
		if groups, err = b.readAccounts(ctx, "/etc/group"); err != nil {
			return nil, err
		}
	}
	return user.GetExecUser(name, &user.ExecUser{Home: "/"}, users, groups)
}

var plainUserName = lazyregexp.New(`^\w[\w.-]{0,63}$`)

// nameForAPI returns a USER[:GROUP] in a form that the API takes, which an image's name need not have.
func nameForAPI(name string, account *user.ExecUser) string {
	if plainUserName.MatchString(name) {
		return name
	}
	if _, group, _ := strings.Cut(name, ":"); group == "" {
		return strconv.Itoa(account.Uid) // which keeps the user's other groups
	}
	return fmt.Sprintf("%d:%d", account.Uid, account.Gid)
}

// Home returns the home directory of the user of Config.
func (b *Builder) Home(ctx context.Context) (string, error) {
	if err := b.resume(ctx); err != nil {
		return "", err
	}
	account, err := b.lookUpUser(ctx, b.Config.User)
	if err != nil {
		return "", err
	}
	return account.Home, nil
}

// checkUser returns an error if no task could start as the user of Config.
func (b *Builder) checkUser(ctx context.Context) error {
	if b.Config.User == "" || b.Config.User == b.ranAs {
		return nil
	}
	if err := b.resume(ctx); err != nil {
		return err
	}
	_, err := b.lookUpUser(ctx, b.Config.User)
	return err
}

type owner struct{ uid, gid int }

// lookUpOwner resolves USER[:GROUP] as BuildKit does for files: a user's number is also
// the group's, and an unknown name changes nothing.
func (b *Builder) lookUpOwner(ctx context.Context, name string) (o owner, err error) {
	if name == "" || !b.HasUsers() {
		return o, nil
	}
	userName, groupName, hasGroup := strings.Cut(name, ":")
	if id, isNumber := accountID(userName); isNumber {
		o = owner{id, id}
	} else {
		file, err := b.readAccounts(ctx, "/etc/passwd")
		if err != nil {
			return o, err
		}
		found, err := user.ParsePasswdFilter(file, func(u user.User) bool { return u.Name == userName })
		if err != nil {
			return o, err
		}
		if len(found) == 0 {
			fmt.Fprintf(b.log, "the image has no user %q, so the files belong to root\n", userName)
		} else {
			o = owner{found[0].Uid, found[0].Gid}
		}
	}
	if hasGroup {
		o.gid, err = b.lookUpGroup(ctx, groupName, o.gid)
	}
	return o, err
}

func (b *Builder) lookUpGroup(ctx context.Context, name string, otherwise int) (int, error) {
	if id, isNumber := accountID(name); isNumber {
		return id, nil
	}
	file, err := b.readAccounts(ctx, "/etc/group")
	if err != nil {
		return 0, err
	}
	found, err := user.ParseGroupFilter(file, func(g user.Group) bool { return g.Name == name })
	if len(found) == 0 {
		return otherwise, err
	}
	return found[0].Gid, err
}

func accountID(name string) (id int, ok bool) {
	n, err := strconv.ParseUint(name, 10, 31)
	return int(n), err == nil || name == "root"
}
