package clispec

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func hostAccountFlag(f *pflag.FlagSet) func(*client.TaskSpec) error {
	wanted := f.Bool("host-account", false, "run as your account on the nodes, and use mounts as that person; see 'holdfast whoami'")
	containers := f.Bool("containers", false, "with --host-account, let the task run Apptainer, with fewer isolation layers")
	return func(t *client.TaskSpec) error {
		t.Containers = t.Containers || *containers
		if *wanted {
			UseHostAccount(t)
		}
		return nil
	}
}

func hostAccountGrants(t *client.TaskSpec) []string {
	if !t.HostAccount {
		return nil
	}
	grants := []string{"host account"}
	if t.Containers {
		grants = append(grants, "containers")
	}
	if t.JobSocket {
		grants = append(grants, "job socket")
	}
	return grants
}

// UseHostAccount makes a task run as its submitter's account. It hides this program's
// sign-in, which need not be where nodes look for it.
func UseHostAccount(t *client.TaskSpec) {
	t.HostAccount = true
	profiles := (&cli.App{Env: os.LookupEnv}).ProfilesPath()
	dir, err := filepath.EvalSymlinks(filepath.Dir(profiles))
	if err == nil && strings.HasPrefix(dir, "/") {
		t.Hide = append(t.Hide, dir)
	}
}
