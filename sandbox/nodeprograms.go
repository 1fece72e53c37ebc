package sandbox

import (
	"maps"
	"os"
	"path"
	"slices"

	"golang.org/x/sys/unix"
)

// A writable root can have the node's programs instead of an image's. Its lowest layer is
// then a skeleton that holds nothing of the host's. The system directories and /etc are
// mounted on top, read-only and unmapped, just as every other sandbox has them.

const (
	// NodeProgramsUser is the account of such a sandbox, with the IDs 1000:1000.
	NodeProgramsUser = "user"
	// NodeProgramsHome is its home directory.
	NodeProgramsHome = "/home/" + NodeProgramsUser
	// NodeProgramsBin has sudo, and the usual names of programs where the node lacks them.
	NodeProgramsBin = "/opt/holdfast/bin"
)

var nodeProgramsAccounts = map[string]string{
	"/etc/passwd": "root:x:0:0:root:/root:/bin/bash\nuser:x:1000:1000::/home/user:/bin/bash\nnobody:x:65534:65534:nobody:/:/usr/sbin/nologin\n",
	"/etc/group":  "root:x:0:\nuser:x:1000:\nnogroup:x:65534:\n",
}

// Skeleton maps the paths of the lowest layer that depend on the node to the targets
// of links, or to "" for a directory that is mounted.
type Skeleton map[string]string

// NodeSkeleton returns the skeleton that fits this node now.
func NodeSkeleton() Skeleton {
	s := Skeleton{"/etc": "", "/sys": ""}
	for _, dir := range systemFolders {
		if _, err := os.Lstat(dir); err == nil {
			s[dir], _ = os.Readlink(dir) // it may be no link
		}
	}
	for _, name := range []string{"python", "pip"} {
		if versioned := systemProgram(name + "3"); versioned != "" && systemProgram(name) == "" {
			s[NodeProgramsBin+"/"+name] = versioned
		}
	}
	return s
}

func systemProgram(name string) string {
	for _, dir := range []string{"/usr/local/bin/", "/usr/bin/"} {
		if _, err := os.Stat(dir + name); err == nil {
			return dir + name
		}
	}
	return ""
}

// Write creates the skeleton, with some further directories, in an empty one.
func (s Skeleton) Write(root *os.Root, dirs ...string) error {
	usual := []string{"/home", NodeProgramsHome, "/root", "/mnt", "/srv", "/var/tmp", "/opt", path.Dir(NodeProgramsBin), NodeProgramsBin}
	if err := makeDirs(root, slices.Concat(usual, dirs, s.mountPoints())); err != nil {
		return err
	}
	for name, target := range s {
		if target == "" {
			continue
		}
		if err := root.Symlink(target, name[1:]); err != nil {
			return err
		}
	}
	return replaceFile(root, nodeSudoPath[1:], "")
}

func (s Skeleton) mountPoints() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(name string) bool { return s[name] != "" })
}

func (s *script) coverAccounts() {
	for _, name := range slices.Sorted(maps.Keys(nodeProgramsAccounts)) {
		s.coverFile(name, nodeProgramsAccounts[name])
	}
}

// carryNodePrograms moves the node's directories into a root that is about to be entered.
func (s *script) carryNodePrograms(l *launcher, root int) {
	for _, dir := range l.base.dirs {
		if !slices.Contains(carriedDirs, dir) {
			s.do("move "+dir, unix.SYS_MOVE_MOUNT, unix.AT_FDCWD, dir, root, dir[1:], 0)
		}
	}
}

// coverFile mounts a read-only file with a text over another. Its name in /dev/shm is
// gone before the command starts.
func (s *script) coverFile(name, text string) {
	const temporary = "/dev/shm/.cover"
	s.do("create "+name, unix.SYS_OPENAT, unix.AT_FDCWD, temporary, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o444).into(rFile)
	s.do("write "+name, unix.SYS_WRITE, rFile, text, len(text))
	s.do("close "+name, unix.SYS_CLOSE, rFile)
	s.mount("cover "+name, temporary, name, "", unix.MS_BIND, "")
	s.mount("make "+name+" read-only", "", name, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|plain|unix.MS_NOEXEC, "")
	s.do("remove the name of "+name, unix.SYS_UNLINKAT, unix.AT_FDCWD, temporary, 0)
}
