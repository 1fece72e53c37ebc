//go:build interop

//interop:apt busybox-static curl git openssh-client openssh-server rsync

package e2e

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/cluster"
)

// newSSHUser has the output of ssh-config in a file. OpenSSH ignores HOME, so wrappers
// on the PATH name that file. Its last block keeps all other names from being looked up.
func newSSHUser(t *testing.T, ctx context.Context, c *cluster.Cluster) *researcher {
	r := newResearcher(t, ctx, c)
	for _, name := range []string{"ssh", "scp", "sftp"} {
		r.write("../"+name, "#!/bin/sh\nexec /usr/bin/"+name+` -F "$HOME/ssh_config" "$@"`)
	}
	r.run("/bin/sh", "-ec", `
		cp ../token "it's 100% a token"
		printf 'Host *\n ProxyCommand false\n' >../ssh_config
		holdfast workspace ssh-config --token-file "it's 100% a token" --install --file ../ssh_config`)
	return r
}

// addOpenSSH makes the host "openssh" this machine, through a server that listens on no port.
func (r *researcher) addOpenSSH() {
	loginOK(r.t, os.MkdirAll("/run/sshd", 0o755))
	r.sshScript("", `cd
		ssh-keygen -qt ed25519 -N '' -f key; echo "openssh $(cat key.pub)" >known
		sed -i "1i Host openssh\n IdentityFile $HOME/key\n UserKnownHostsFile $HOME/known\n ProxyCommand /usr/sbin/sshd -i -f none -h $HOME/key -o AuthorizedKeysFile=$HOME/key.pub -o StrictModes=no -o AcceptEnv=COLOR -o 'Subsystem=sftp internal-sftp'" ssh_config`)
}

// sshScript runs a script in a new directory, with a workspace's name in $w and its host in $h.
func (r *researcher) sshScript(workspace, script string) {
	r.t.Helper()
	r.run("/bin/bash", "-exc", `w=$0 h=$0.holdfast; cd "$(mktemp -d -p .)"
		fails() { code=0; "${@:3}" 2>said || code=$?; cat said; [ $code = $1 ]; grep -q -- "$2" said; }
		`+script, workspace)
}

const sshCommands = `
head -c 3000000 /dev/urandom >random
ssh $h cat <random 2>said | cmp - random
[ ! -s said ]
fails 7 oops ssh $h 'echo oops >&2; exit 7'
[ "$(echo 'test $PWD = $HOME && echo no banner' | ssh -T $h)" = 'no banner' ]
ssh -tt $h 'test -t 0'
[ "$(ssh $h '(sleep 0.2; echo late) &')" = late ]
[ "$(ssh $h yes | head -1)" = y ]
fails 3 direct holdfast workspace ssh $w -- 'echo direct >&2; exit 3'
`

const sshFiles = `
mkdir -p tree/sub; cp random 'tree/sub/a b'; echo true >tree/tool; chmod 750 tree/tool; touch -d @1000000000 tree/tool
scp -rp tree $h:/work/
scp -rp $h:/work/tree back
diff -r tree back
[ "$(stat -c '%a %Y' back/tool)" = '750 1000000000' ]
fails 1 'No such file' scp $h:/work/missing .
scp tree/tool $h:/work/tree/sub/'a b'
ssh $h "cmp /work/tree/tool '/work/tree/sub/a b'"

head -c 1000000 random >part
printf '%s\n' 'cd /work' 'put part file' 'reput random file' 'rename file whole' 'ln -s whole link' 'reget link part' 'rm whole' df | sftp -b - $h
cmp part random
[ $(ssh $h readlink /work/link) = whole ]
scp part $h:'~/at-home'
ssh $h 'test -f ~/at-home'

ln -s tool tree/link
rsync -a tree/ $h:/work/synced
rsync -a $h:/work/synced/ synced
diff -r --no-dereference tree synced

ssh $h git init -q --bare -b main /work/repo
(cd tree; git init -qb main; git add .; git -c user.name=a -c user.email=a@example.test commit -qm first; git push -q $h:/work/repo main)
git clone -q $h:/work/repo clone
cmp 'clone/sub/a b' random
`

// An editor starts a server that outlives its session, and reaches it through a shared connection.
const sshForwarding = `
ssh $h busybox httpd -p 127.0.0.1:8000 -h /work/synced
ssh -fNM -S control -L ./web:localhost:8000 $h >log 2>&1
trap 'ssh -S control -O exit $h' EXIT
curl -sf --noproxy '*' --unix-socket web 'http://localhost/sub/a%20b' | cmp - random
[ $(seq 8 | xargs -P 8 -n 1 ssh -S control $h echo | wc -l) = 8 ]
fails 255 'nothing listens' ssh -W localhost:8001 $h
holdfast workspace stop $w
ssh $h test -f /work/synced/tool
`

const sshRefusals = `
fails 255 'not supported' ssh -o ExitOnForwardFailure=yes -R 9000:localhost:9 $h sleep 60
fails 255 'holdfast: .*missing' ssh missing.holdfast true
fails 255 'needs --runtime gvisor' ssh root@$h true
ssh-keygen -qt ed25519 -N '' -f other
echo "holdfast-workspaces $(cat other.pub)" >known
fails 255 'Host key verification failed' ssh -o UserKnownHostsFile=known $h true
`

// importSSHImage makes an image that has rsync and git, but no part of OpenSSH.
const importSSHImage = `
mkdir -p root/{bin,etc,root,home/ann}
cp -L --parents /usr/bin/{git,rsync} $(ldd /usr/bin/{git,rsync} | grep -o '\s/[^ ]*' | sort -u) root
cp /bin/busybox root/bin
for name in $(busybox --list | grep -vx busybox); do ln -s busybox root/bin/$name; done
for name in receive upload; do ln -s git root/usr/bin/git-$name-pack; done
printf 'root:x:0:0::/root:/bin/sh\nann:x:1001:1001::/home/ann:/bin/sh\n' >root/etc/passwd
chown 1001 root/home/ann
tar -C root -cf image.tar .
holdfast image import image.tar --name tools:local
`

func TestInteropSSH(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	c := start(t, ctx, cluster.Options{Nodes: 3, Env: []string{calm}})
	r := newSSHUser(t, ctx, c)
	r.sshScript("", importSSHImage)
	for _, kind := range []string{"plain", "image --image tools:local", "writable --image tools:local --writable", "gvisor --image tools:local --runtime gvisor --user ann"} {
		name, _, _ := strings.Cut(kind, " ")
		t.Run(name, func(t *testing.T) {
			r := *r
			r.t = t
			r.sshScript(name, "holdfast workspace create "+kind+sshCommands+sshFiles+sshForwarding)
		})
	}
	r.sshScript("gvisor", `
		[ "$(ssh $h id -u) $(ssh root@$h id -u) $(holdfast workspace ssh root@$w id -u)" = '1001 0 0' ]
		touch file; scp file root@$h:/etc/
		fails 1 'Permission denied' scp file $h:/etc/`)
	r.sshScript("plain", sshRefusals)
	for _, n := range c.Nodes {
		r.run(program, "workspace", "ssh", "--addr", n.Addr, "plain", "true")
	}
	r.sshScript("plain", `
		holdfast token create --role submitter --token-file ~/admin --token-out other
		fails 255 holdfast: holdfast workspace ssh --token-file other $w true
		mkfifo output
		fails 255 holdfast: ssh $h 'echo open; sleep 600' >output &
		exec 3<output; read -u 3
		id=$(holdfast workspace get $w --json | sed -n 's/.*"owner": "token:\(.*\)".*/\1/p')
		holdfast token revoke $id --token-file ~/admin
		cat <&3; wait $!`)
}

// TestInteropSSHSpeed times rsync into a workspace and through OpenSSH's server, in turns.
func TestInteropSSHSpeed(t *testing.T) {
	ctx := bounded(t)
	r := newSSHUser(t, ctx, start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm}}))
	r.addOpenSSH()
	r.sshScript("", `cd; head -c 300M /dev/urandom >large
		holdfast workspace create dev --cpus 2 --memory 1GiB --disk 2GiB`)
	seconds := func(host, file string) float64 {
		begun := time.Now()
		r.sshScript("", "rsync ~/large "+host+":"+file)
		took := time.Since(begun)
		r.sshScript("", "ssh "+host+" rm "+file)
		return took.Seconds()
	}
	var ours, theirs []float64
	for range 3 {
		theirs = append(theirs, seconds("openssh", "$HOME/copy"))
		ours = append(ours, seconds("dev.holdfast", "/work/copy"))
	}
	slices.Sort(ours)
	slices.Sort(theirs)
	t.Logf("workspace %.2f s, OpenSSH %.2f s, ratio of the medians %.2f", ours, theirs, ours[1]/theirs[1])
}
