package sftpserver

import (
	"errors"
	"os"
	"os/user"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

// maxLinks is how many symbolic links Linux follows in one path.
const maxLinks = 40

type twoPaths struct{ Old, New string }

func (*server) remove(r named) reply         { return status(unix.Unlink(r.Name)) }
func (*server) rmdir(r named) reply          { return status(unix.Rmdir(r.Name)) }
func (*server) symlink(r twoPaths) reply     { return status(unix.Symlink(r.Old, r.New)) }
func (*server) hardlink(r twoPaths) reply    { return status(unix.Link(r.Old, r.New)) }
func (*server) posixRename(r twoPaths) reply { return status(unix.Rename(r.Old, r.New)) }
func (*server) readlink(r named) reply       { return oneName(os.Readlink(r.Name)) }
func (*server) realpath(r named) reply       { return oneName(resolve(r.Name)) }
func (*server) homeDirectory(r named) reply  { return oneName(homeOf(r.Name)) }

func (*server) mkdir(r named) reply {
	a, err := parseAttributes(r.Rest)
	if err != nil {
		return status(err)
	}
	return status(unix.Mkdir(r.Name, a.permissionsOr(0o777)))
}

// rename never replaces a file, which clients use for locks. As with OpenSSH, only a link that
// leads nowhere may give way, and not to a regular file.
func (*server) rename(r twoPaths) reply {
	old, err := os.Lstat(r.Old)
	if err != nil {
		return status(err)
	}
	stat, flags := os.Stat, uint(0)
	if old.Mode().IsRegular() {
		stat, flags = os.Lstat, unix.RENAME_NOREPLACE
	}
	if _, err := stat(r.New); err == nil {
		return status(unix.EEXIST)
	}
	err = unix.Renameat2(unix.AT_FDCWD, r.Old, unix.AT_FDCWD, r.New, flags)
	if err == unix.EINVAL { // the file system may lack the flag
		err = unix.Rename(r.Old, r.New)
	}
	return status(err)
}

// expandPath is realpath for a path that may begin with ~ or ~USER.
func (s *server) expandPath(r named) reply {
	if !strings.HasPrefix(r.Name, "~") {
		return s.realpath(r)
	}
	name, below, _ := strings.Cut(r.Name[1:], "/")
	home, err := homeOf(name)
	if err != nil {
		return status(err)
	}
	return oneName(resolve(home + "/" + below))
}

// homeOf returns the directory in which the server started if name is empty.
func homeOf(name string) (string, error) {
	if name == "" {
		return unix.Getwd()
	}
	account, err := user.Lookup(name)
	if err != nil {
		return "", unix.ENOENT
	}
	return account.HomeDir, nil
}

// resolve returns an absolute path without links. Unlike filepath.EvalSymlinks it lets the
// last element be missing, because clients ask for the name of what they are about to create.
func resolve(name string) (resolved string, err error) {
	if !path.IsAbs(name) {
		if resolved, err = unix.Getwd(); err != nil {
			return "", err
		}
	}
	for links := 0; name != ""; {
		if path.IsAbs(name) {
			resolved = "/"
		}
		element, rest, more := strings.Cut(strings.TrimLeft(name, "/"), "/")
		name = strings.TrimLeft(rest, "/")
		next := path.Join(resolved, element)
		target, err := os.Readlink(next)
		notALink := errors.Is(err, unix.EINVAL)
		yetToBeCreated := errors.Is(err, unix.ENOENT) && !more
		switch {
		case notALink || yetToBeCreated:
			resolved = next
			continue
		case err != nil:
			return "", err
		case links == maxLinks:
			return "", unix.ELOOP
		case more:
			target += "/" + name
		}
		name = target
		links++
	}
	return resolved, nil
}
