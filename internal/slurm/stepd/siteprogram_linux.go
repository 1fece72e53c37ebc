package stepd

import (
	"fmt"
	"os"
	"strings"
	"syscall"

	"holdfast/internal/shell"
)

// handedOverPrefix starts the name of the variable that lets a site's program call ours. A link to holdfast does that too.
const handedOverPrefix = "HOLDFAST_SITE_"

// preferSitesProgram becomes the site's own sacctmgr or sshare, if the PATH has one. Sites wrote those before jobs had ours.
func preferSitesProgram(name string) error {
	handedOver := handedOverPrefix + strings.ToUpper(name)
	if name != "sacctmgr" && name != "sshare" || os.Getenv(handedOver) != "" {
		return nil
	}
	program, found := findSitesProgram(name, os.Getenv("PATH"))
	if !found {
		return nil
	}
	env := append(os.Environ(), handedOver+"=1")
	args := append([]string{program}, os.Args[1:]...)
	err := syscall.Exec(program, args, env)
	if err == syscall.ENOEXEC { // a script without #!
		err = syscall.Exec("/bin/bash", append([]string{"bash"}, args...), env)
	}
	return fmt.Errorf("run %s: %w", program, err)
}

// findSitesProgram skips the job's own commands, and /usr/bin, which may have those of Slurm's package.
func findSitesProgram(name, search string) (program string, found bool) {
	for dir := range strings.SplitSeq(search, ":") {
		if isSameFile(dir, Dir+"/bin") || isSameFile(dir, "/usr/bin") {
			continue
		}
		if program := shell.FindProgram(name, dir); program != name {
			return program, !isSameFile(program, Program)
		}
	}
	return "", false
}

func isSameFile(a, b string) bool {
	first, _ := os.Stat(a) // nil is the same as no other file
	second, _ := os.Stat(b)
	return os.SameFile(first, second)
}
