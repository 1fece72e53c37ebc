package policy

import (
	"errors"
	"fmt"
	"os/user"
	"path"
	"slices"
	"strconv"
	"strings"

	"holdfast/fsm"
	"holdfast/sandbox"
)

// parseHostPath reads PATH[:rw][:user=NAME[:group=NAME]].
func parseHostPath(text string) (hostPath, error) {
	words := strings.Split(text, ":")
	p := hostPath{path: words[0]}
	if !path.IsAbs(p.path) || path.Clean(p.path) != p.path {
		return p, errors.New("want a clean absolute path, such as /srv/data or /srv/out:rw")
	}
	var userName, groupName string
	for _, option := range words[1:] {
		key, value, _ := strings.Cut(option, "=")
		switch {
		case option == "rw" && !p.writable:
			p.writable = true
		case key == "user" && value != "" && userName == "":
			userName = value
		case key == "group" && value != "" && groupName == "":
			groupName = value
		default:
			return p, fmt.Errorf("unknown or repeated option %q: want a clean absolute path, such as /srv/data, /srv/out:rw or /mnt/lab:rw:user=NAME:group=NAME", option)
		}
	}
	if userName == "" && groupName == "" {
		return p, nil
	}
	var err error
	p.user, err = lookUpAccount(userName, groupName)
	return p, err
}

// lookUpAccount resolves names or numbers. The group defaults to the user's own.
func lookUpAccount(userName, groupName string) (sandbox.User, error) {
	if userName == "" {
		return sandbox.User{}, errors.New("group= needs user=")
	}
	uid, gid := userName, groupName
	find := user.Lookup
	if isNumber(userName) {
		find = user.LookupId
	}
	account, err := find(userName)
	switch {
	case err == nil:
		uid = account.Uid
		if gid == "" {
			gid = account.Gid
		}
	case !isNumber(userName):
		return sandbox.User{}, fmt.Errorf("user %q is not in /etc/passwd: give the number that 'id -u %s' prints", userName, userName)
	case groupName == "":
		return sandbox.User{}, fmt.Errorf("user %s is not in /etc/passwd, so add its group, as in group=%[1]s", userName)
	}
	if !isNumber(gid) {
		group, err := user.LookupGroup(groupName)
		if err != nil {
			return sandbox.User{}, fmt.Errorf("group %q is not in /etc/group: give the number that 'getent group %s' prints", groupName, groupName)
		}
		gid = group.Gid
	}
	userID, userErr := strconv.ParseUint(uid, 10, 31)
	groupID, groupErr := strconv.ParseUint(gid, 10, 31)
	if userErr != nil || groupErr != nil || userID == 0 || groupID == 0 {
		return sandbox.User{}, fmt.Errorf("tasks cannot act as user %s and group %s: choose an account that is not root, with IDs below 2^31", uid, gid)
	}
	return sandbox.User{UID: uint32(userID), GID: uint32(groupID)}, nil
}

func isNumber(text string) bool { return strings.Trim(text, "0123456789") == "" }

// Users returns the accounts that the paths name.
func (h *Host) Users() (users []sandbox.User) {
	for _, p := range h.paths {
		if p.user != (sandbox.User{}) && !slices.Contains(users, p.user) {
			users = append(users, p.user)
		}
	}
	return users
}

// UserFor returns the account of the deepest path that allows a mount, or the zero User.
func (h *Host) UserFor(m fsm.Mount) sandbox.User { return h.deepestFor(m).user }

func (h *Host) deepestFor(m fsm.Mount) (deepest hostPath) {
	for _, p := range h.paths {
		if within(m.Source, p.path) && (p.writable || !m.Writable) && len(p.path) > len(deepest.path) {
			deepest = p
		}
	}
	return deepest
}
