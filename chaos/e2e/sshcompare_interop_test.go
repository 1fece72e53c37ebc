//go:build interop

//interop:apt openssh-client openssh-server openssh-sftp-server sshfs unzip zip

package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"holdfast/chaos/cluster"
)

// createComparedWorkspaces gives both runtimes this machine's programs.
const createComparedWorkspaces = `
mkdir -p root/{usr/bin,etc,home/ann}; ln -s usr/bin root/bin
programs=$(echo /usr/bin/{bash,cat,dash,head,id,ls,mkdir,nohup,perl,seq,sh,sleep,stty,tee,touch,tty,unzip,wc,yes} /usr/lib/openssh/sftp-server)
cp -rL --parents $programs $(ldd $programs | grep -o '\s/[^ ]*' | sort -u) /usr/lib/*/perl-base root
printf 'root:x:0:0::/:/bin/dash\nann:x:1001:1001::/home/ann:/bin/bash\n' >root/etc/passwd
chown 1001 root/home/ann
tar -C root -cf image.tar .
holdfast image import image.tar --name programs:local
holdfast workspace create native --memory 512MiB
holdfast workspace create gvisor --memory 512MiB --image programs:local --runtime gvisor --user ann
`

var comparedHosts = []string{"native.holdfast", "gvisor.holdfast"}

// TestInteropSSHLikeOpenSSH does the same with OpenSSH's server and with a workspace on each runtime.
func TestInteropSSHLikeOpenSSH(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	r := newSSHUser(t, ctx, start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm}}))
	r.addOpenSSH()
	r.sshScript("gvisor", createComparedWorkspaces+`[ "$(ssh root@$h 'echo $0 $USER')" = '/bin/dash root' ]`)
	r.sshScript("native", `ssh $h touch tool; fails 1 setuid sftp -b - $h <<<'chmod 4755 tool'`)
	scripts, err := txtar.ParseFile("testdata/sshsessions.txtar")
	loginOK(t, err)
	var pausing sync.WaitGroup
	defer pausing.Wait()
	for i, f := range scripts.Files[1:] {
		compare := func(limit time.Duration) {
			t.Run(f.Name, func(t *testing.T) {
				r.compareSessions(t, string(scripts.Files[0].Data)+string(f.Data), fmt.Sprint("/work/", i), limit)
			})
		}
		if f.Name == "readers pause" { // for longer than a server's write timeout, so beside the others
			pausing.Go(func() { compare(3 * time.Minute) })
		} else {
			compare(time.Minute)
		}
	}
	t.Run("random SFTP requests", r.compareSFTP)
}

func (r *researcher) compareSessions(t *testing.T, script, workspaceDir string, limit time.Duration) {
	run := func(host, dir string) string {
		var stderr strings.Builder
		cmd := r.command("timeout", "-k", "5", fmt.Sprint(limit.Seconds()), "bash", "-ec", `h=$0 d=$1; cd "$(mktemp -d -p .)"; ssh $h mkdir -p $d`+"\n"+script, host, dir)
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil || len(out) == 0 {
			t.Errorf("%s: %v after printing %q\n%s", host, err, out, &stderr)
		}
		return string(out)
	}
	got := make([]string, len(comparedHosts))
	var running sync.WaitGroup
	for i, host := range comparedHosts {
		running.Go(func() { got[i] = run(host, workspaceDir) })
	}
	want := run("openssh", scratch(t))
	running.Wait()
	t.Logf("OpenSSH printed %q", want)
	for i, host := range comparedHosts {
		if got[i] != want {
			t.Errorf("%s printed %q", host, got[i])
		}
	}
}
