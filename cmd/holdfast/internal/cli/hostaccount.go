package cli

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"holdfast/client"
)

// firstOrdinaryGroup is where Linux's system groups end. Those, such as docker and disk, can stand for root.
const firstOrdinaryGroup = 1000

// HostAccountSyntax is what ParseHostAccount reads.
const HostAccountSyntax = "NAME, or NAME:UID:GID:HOME"

// ParseHostAccount reads an account, or looks a name up on this machine. It then leaves out system groups.
func ParseHostAccount(ctx context.Context, text string) (*client.HostAccount, error) {
	switch fields := strings.Split(text, ":"); len(fields) {
	case 1:
		return lookUpHostAccount(ctx, text)
	case 4:
		return newHostAccount(fields[0], fields[1], fields[2], fields[3])
	}
	return nil, fmt.Errorf("%q: want %s", text, HostAccountSyntax)
}

// ParseHostGroup reads NAME:GID, or GID.
func ParseHostGroup(text string) (client.HostGroup, error) {
	name, number, named := strings.Cut(text, ":")
	if !named {
		name, number = "", text
	}
	id, err := strconv.ParseUint(number, 10, 31)
	if err != nil {
		return client.HostGroup{}, fmt.Errorf("%q: want NAME:GID, as in lab:2000", text)
	}
	return client.HostGroup{Name: name, ID: uint32(id)}, nil
}

func newHostAccount(name, user, group, home string) (*client.HostAccount, error) {
	uid, userErr := strconv.ParseUint(user, 10, 31)
	gid, groupErr := strconv.ParseUint(group, 10, 31)
	if userErr != nil || groupErr != nil {
		return nil, fmt.Errorf("user ID %q and group ID %q: want numbers below 2^31", user, group)
	}
	return &client.HostAccount{Name: name, UID: uint32(uid), GID: uint32(gid), Home: home}, nil
}

// lookUpHostAccount asks getent and id, because a static program cannot use LDAP or SSSD itself.
func lookUpHostAccount(ctx context.Context, name string) (*client.HostAccount, error) {
	entry := getent(ctx, "passwd", name)
	if len(entry) < 6 {
		return nil, fmt.Errorf("this machine does not know the account %q: give it as NAME:UID:GID:HOME", name)
	}
	a, err := newHostAccount(entry[0], entry[2], entry[3], filepath.Clean(entry[5]))
	if err != nil {
		return nil, err
	}
	if real, err := filepath.EvalSymlinks(a.Home); err == nil { // nodes follow no link
		a.Home = real
	}
	a.Group = getent(ctx, "group", entry[3])[0]
	ids, err := exec.CommandContext(ctx, "id", "-G", "--", a.Name).Output()
	if err != nil {
		return nil, fmt.Errorf("list the groups of %s: %w", a.Name, err)
	}
	for number := range strings.FieldsSeq(string(ids)) {
		g, err := ParseHostGroup(number)
		if err != nil {
			return nil, fmt.Errorf("list the groups of %s: %w", a.Name, err)
		}
		if g.ID != a.GID && g.ID >= firstOrdinaryGroup {
			g.Name = getent(ctx, "group", number)[0]
			a.Groups = append(a.Groups, g)
		}
	}
	return a, nil
}

// getent returns the fields of an entry, or one empty field if there is none.
func getent(ctx context.Context, database, key string) []string {
	line, _ := exec.CommandContext(ctx, "getent", database, "--", key).Output()
	return strings.Split(strings.TrimSpace(string(line)), ":")
}

// DescribeHostAccount returns an account as id prints it, with its home.
func DescribeHostAccount(a *client.HostAccount) string {
	named := func(id uint32, name string) string {
		if name == "" {
			return fmt.Sprint(id)
		}
		return fmt.Sprintf("%d(%s)", id, name)
	}
	groups := []string{named(a.GID, a.Group)}
	for _, g := range a.Groups {
		groups = append(groups, named(g.ID, g.Name))
	}
	return Clean(fmt.Sprintf("uid=%s groups=%s home=%s", named(a.UID, a.Name), strings.Join(groups, ","), a.Home))
}
