//go:build interop

//interop:apt git iproute2 maven openssh-client openssh-server openssl postgresql wget

package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// serveProgram runs a server until the test ends, and waits for its port.
func serveProgram(t *testing.T, ctx context.Context, port string, args ...string) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stderr, cmd.WaitDelay = t.Output(), 5*time.Second
	loginOK(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGINT)
		_ = cmd.Wait()
	})
	until(t, ctx, args[0]+" listens", func(context.Context) error {
		conn, err := net.Dial("tcp", "10.77.0.10:"+port)
		if err == nil {
			conn.Close()
		}
		return err
	})
}

// networkServers prepares a repository for sshd, a database and a certificate in the directory $0.
const networkServers = `cd "$0"
git init -q repo; echo fetched >repo/file; git -C repo add file
git -C repo -c user.name=test -c user.email=test@example.test commit -qm file
for key in host id; do ssh-keygen -q -t ed25519 -N '' -f $key; done
echo "command=\"git-upload-pack $0/repo\",restrict $(cat id.pub)" >authorized_keys
printf 'HostKey %s/host\nAuthorizedKeysFile %s/authorized_keys\nAuthenticationMethods publickey\nStrictModes no\nPidFile none\nUsePAM no\n' "$0" "$0" >sshd_config
printf 'root:*:20000::::::\n' >shadow; mount --bind shadow /etc/shadow
mkdir -p /run/sshd
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout tls.key -out tls.pem -days 1 \
	-subj /CN=test -addext subjectAltName=DNS:granted.test,DNS:other.test,IP:10.77.0.10
install -d -o nobody pg
setpriv --reuid nobody --regid nogroup --clear-groups "$1/initdb" -N -A trust -U test pg
echo 'host all all 10.77.0.0/24 trust' >>pg/pg_hba.conf`

const parentPOM = `<project><modelVersion>4.0.0</modelVersion><groupId>test</groupId><artifactId>parent</artifactId>
<version>1</version><packaging>pom</packaging><name>fetched</name></project>`

// mavenClient needs only its parent from the repository, which replaces the public one.
const mavenClient = `cat >pom.xml <<END
<project><modelVersion>4.0.0</modelVersion><artifactId>child</artifactId><packaging>pom</packaging>
<parent><groupId>test</groupId><artifactId>parent</artifactId><version>1</version></parent></project>
END
cat >settings.xml <<END
<settings><mirrors><mirror><id>local</id><mirrorOf>*</mirrorOf><url>https://$host/$dir</url></mirror></mirrors>
<servers><server><id>local</id><username>me</username><password>${KEY:-none}</password></server></servers></settings>
END
mvn -B -q -s settings.xml validate && grep -o fetched .m2/repository/test/parent/1/parent-1.pom`

// TestInteropOrdinaryNetwork runs clients that know no proxy. Every server listens on
// both addresses, so only the spec keeps a client from the other one.
//
// guards P7
func TestInteropOrdinaryNetwork(t *testing.T) {
	if repeatedInIsolation(t) {
		return
	}
	ctx, dir := bounded(t), scratch(t)
	postgres, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	if len(postgres) == 0 {
		t.Fatal("install PostgreSQL")
	}
	loginOK(t, os.Chmod(dir, 0o755))
	command(t, "sh", "-ec", networkServers, dir, postgres[0])
	serveProgram(t, ctx, "22", "/usr/sbin/sshd", "-De", "-f", dir+"/sshd_config")
	serveProgram(t, ctx, "5432", "setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", postgres[0]+"/postgres", "-D", dir+"/pg", "-h", "0.0.0.0", "-k", "", "-F")
	const password = "the-real-password"
	cert, err := tls.LoadX509KeyPair(dir+"/tls.pem", dir+"/tls.key")
	loginOK(t, err)
	listener, err := tls.Listen("tcp", ":443", &tls.Config{Certificates: []tls.Certificate{cert}})
	loginOK(t, err)
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch _, given, _ := r.BasicAuth(); {
		case strings.HasPrefix(r.URL.Path, "/private") && given != password:
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
		case strings.HasSuffix(r.URL.Path, ".pom"):
			fmt.Fprint(w, parentPOM)
		case strings.HasSuffix(r.URL.Path, "/file"):
			fmt.Fprintln(w, "fetched")
		default:
			http.NotFound(w, r)
		}
	})}
	go func() { _ = web.Serve(listener) }()
	defer web.Close()

	cl := dial(t, start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm, "HOLDFAST_SANDBOX_EGRESS_ALLOW=10.77.0.0/24", "HOLDFAST_SANDBOX_EGRESS_CA_FILE=" + dir + "/tls.pem"}}))
	_, err = cl.SetSecret(ctx, "key", client.SecretValue{Value: password, Host: "granted.test"})
	loginOK(t, err)
	identity, err := os.ReadFile(dir + "/id")
	loginOK(t, err)
	run := func(t *testing.T, script, host string, grant func(*client.TaskSpec)) *client.TaskResult {
		spec := client.TaskSpec{
			Command: []string{"bash", "-c", "unset ${!HTTP@} ${!http@} NODE_USE_ENV_PROXY; " + script}, Env: map[string]string{"host": host, "dir": "public"},
			Secrets: []client.Secret{{Name: "id", Value: string(identity)}}, Resources: client.Resources{CPUMillis: 1000},
		}
		grant(&spec)
		task, err := cl.Wait(ctx, submit(t, ctx, cl, spec).ID)
		loginOK(t, err)
		return task.Result
	}
	allow := func(host string) func(*client.TaskSpec) {
		return func(spec *client.TaskSpec) { spec.AllowHosts = []string{host} }
	}
	fetched := func(t *testing.T, r *client.TaskResult) {
		t.Helper()
		if !strings.HasSuffix(r.Tail, "fetched\n") || len(r.Egress) != 1 || r.Egress[0].Denied != 0 {
			t.Errorf("got %+v", r)
		}
	}
	denied := func(t *testing.T, r *client.TaskResult, host string) {
		t.Helper()
		want := func(h client.HostTraffic) bool {
			return h.Host == host && h.Reason == client.DeniedHost && h.Connections == 0
		}
		if strings.HasSuffix(r.Tail, "fetched\n") || !slices.ContainsFunc(r.Egress, want) {
			t.Errorf("got %+v, want a denial of %s", r, host)
		}
	}
	for _, c := range []struct{ name, port, script string }{
		{"git", "22", `GIT_SSH_COMMAND='ssh -i /run/secrets/id -o StrictHostKeyChecking=accept-new' git clone -q root@$host:repo repo && cat repo/file`},
		{"psql", "5432", `psql -h $host -U test -Atc "select 'fetched'" postgres`},
		{"maven", "443", mavenClient},
		{"wget", "443", `wget -nv -t 1 -O file --user me --password "$KEY" https://$host/$dir/file && cat file`},
		{"fetch", "443", `node -e 'fetch(process.argv[1], {headers: {authorization: "Basic " + btoa("me:" + process.env.KEY)}}).then(r => r.text()).then(t => process.stdout.write(t))' https://$host/$dir/file`},
	} {
		t.Run(c.name, func(t *testing.T) {
			granted := allow("granted.test:" + c.port)
			fetched(t, run(t, c.script, "granted.test", granted))
			denied(t, run(t, c.script, "other.test", granted), "other.test")
			denied(t, run(t, c.script, "10.77.0.11", granted), "10.77.0.11:"+c.port)
			denied(t, run(t, c.script, "granted.test", allow("*:"+c.port)), "granted.test:"+c.port) // its address is not public
			if c.port != "443" {
				fetched(t, run(t, c.script, "10.77.0.10", allow("10.77.0.10:"+c.port)))
				return
			}
			fetched(t, run(t, c.script, "granted.test", func(spec *client.TaskSpec) {
				spec.Credentials, spec.Env["dir"] = map[string]string{"KEY": "key"}, "private"
			}))
		})
	}
}
