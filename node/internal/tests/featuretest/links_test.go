package featuretest

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/node"
	"holdfast/node/internal/lib/relay"
	"holdfast/node/nodetest"
)

// linkServer reads each connection to its end, and then sends it back.
const linkServer = `$SIG{CHLD} = "IGNORE"; $l = IO::Socket::INET->new(LocalAddr => "127.0.0.1:5432", Listen => 64, ReuseAddr => 1) or die;
while (1) { $c = $l->accept or next; if (!fork) { undef $/; $data = <$c>; print $c $data; exit } close $c }`

// linkClient waits for the port of the service that it is given, and has 2 MB sent back.
const linkClient = `for (1..1200) { last if $c = IO::Socket::INET->new("$ARGV[0]:5432"); select undef, undef, undef, 0.05 }
$c or die "connect: $!"; $data = join ",", 1..300000; print $c $data; shutdown $c, 1; undef $/; $back = <$c>; print $back eq $data ? "same" : "different"`

func linkSpec(on *nodetest.Node, services ...string) client.TaskSpec {
	return client.TaskSpec{
		Services: services, Resources: client.Resources{CPUMillis: 100, MemoryBytes: 64 << 20},
		Constraints: []client.Constraint{{Key: "name", Op: "in", Values: []string{on.Config.Name}}},
	}
}

func linkPerl(script string, args ...string) []string {
	return append([]string{"perl", "-MIO::Socket::INET", "-e", script}, args...)
}

// linkBehindNAT starts a worker at whose address another node responds, as on another private network.
func linkBehindNAT(t *testing.T, server *nodetest.Node, configure func(*node.Config)) *nodetest.Node {
	var tcp net.Listener
	var udp net.PacketConn
	nodetest.Eventually(t, func() (err error) { // the free TCP port need not be free for UDP
		tcp, err = net.Listen("tcp", "127.0.0.1:0")
		secretOK(t, err)
		udp, err = net.ListenPacket("udp", tcp.Addr().String())
		if err != nil {
			tcp.Close()
		}
		return err
	})
	var serving sync.WaitGroup
	serving.Go(func() {
		relay.ServeTCP(t.Context(), tcp, func() []string { return []string{server.Addr()} }, relay.Diversion{})
		udp.Close()
	})
	t.Cleanup(serving.Wait)
	worker := nodetest.StartWorker(t, server, configure)
	worker.Config.Advertise = tcp.Addr().String() // it needs a fixed port, which the first start has chosen
	worker.Restart(t)
	nodetest.Eventually(t, func() error { // until then, its tasks would go to its first incarnation
		listed, err := server.Admin.Node(t.Context(), worker.ID())
		if err == nil && (listed.Addr != worker.Config.Advertise || !slices.Contains(listed.Abilities, "services")) {
			err = fmt.Errorf("the worker is listed as %+v", listed)
		}
		return err
	})
	return worker
}

func linkTraffic(traffic []client.HostTraffic, host string) client.HostTraffic {
	at := slices.IndexFunc(traffic, func(h client.HostTraffic) bool { return h.Host == host })
	if at < 0 {
		return client.HostTraffic{}
	}
	return traffic[at]
}

func TestLinksBetweenAllKindsOfNodes(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	server := secretCluster(t, 1)[0]
	label := func(c *node.Config) { c.Labels = map[string]string{"name": c.Name} }
	open := nodetest.StartWorker(t, server, label)
	hidden := linkBehindNAT(t, server, label)
	cl, ctx := server.Admin, t.Context()
	targets := map[*nodetest.Node]string{}
	for _, n := range []*nodetest.Node{server, open, hidden} {
		spec := linkSpec(n)
		spec.Command = linkPerl(linkServer)
		task, err := cl.Submit(ctx, spec)
		secretOK(t, err)
		targets[n] = task.ID
	}

	for name, c := range map[string]struct {
		from, to *nodetest.Node
		relayed  int64
	}{
		"within a node": {hidden, hidden, 0}, "to a server": {hidden, server, 0}, "between workers": {hidden, open, 0},
		"from a server to NAT": {server, hidden, 1}, "from a worker to NAT": {open, hidden, 1},
	} {
		spec := linkSpec(c.from, "db="+targets[c.to]+":5432")
		spec.Command = linkPerl(linkClient, "db")
		task, err := cl.Submit(ctx, spec)
		secretOK(t, err)
		task, err = cl.Wait(ctx, task.ID)
		secretOK(t, err)
		used := linkTraffic(task.Result.Egress, "db:5432")
		if task.Result.Tail != "same" || used.Connections != 1 || used.Relayed != c.relayed || used.SentBytes < 1e6 || used.SentBytes != used.ReceivedBytes {
			t.Errorf("%s: %+v", name, task.Result)
		}
	}

	t.Run("a step", func(t *testing.T) {
		db, user := linkSpec(hidden), linkSpec(open, "db:5432")
		db.Name, user.Name = "db", "test"
		db.Command, user.Command = linkPerl(linkServer), linkPerl(linkClient+`; exit($back ne $data)`, "db")
		job, err := cl.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{{Serves: []int{5432}, TaskSpec: db}, {TaskSpec: user}}})
		secretOK(t, err)
		job, err = cl.WaitJob(ctx, job.ID, nil)
		secretOK(t, err)
		if job.State != "succeeded" {
			t.Errorf("got %+v", job)
		}
	})

	t.Run("delivery", func(t *testing.T) {
		for _, to := range []*nodetest.Node{open, server, hidden} { // within a node, directly and relayed
			checkDeliveryAtExit(t, cl, open, to)
		}
	})

	t.Run("a lost user", func(t *testing.T) {
		checkLostUser(t, server, open, false)
		checkLostUser(t, server, open, true)
	})

	t.Run("workspaces", func(t *testing.T) {
		exec := func(workspace string, command []string) *client.ExecResult {
			t.Helper()
			result, err := cl.ExecWorkspace(ctx, workspace, client.ExecRequest{Command: command}, nil)
			secretOK(t, err)
			return result
		}
		wantRefusal := func(address, reason string) {
			t.Helper()
			result := exec("app", linkPerl(`IO::Socket::INET->new($ARGV[0]) or die "$!\n"`, address))
			if !strings.Contains(result.Stderr, "refused") || !strings.Contains(result.Message, client.HostTraffic{Reason: reason}.Advice()) {
				t.Errorf("%s: got %+v, want %s", address, result, reason)
			}
		}
		workspaceCreate(t, cl, client.WorkspaceRequest{Name: "store", Spec: new(linkSpec(open))})
		workspaceCreate(t, cl, client.WorkspaceRequest{Name: "app", Spec: new(linkSpec(server, "store:5432", "db="+targets[open]+":5432"))})

		_, err := cl.StopWorkspace(ctx, "store")
		secretOK(t, err)
		wantRefusal("store:5432", client.DeniedServicePort) // so the connection has started it
		wantRefusal("store:22", client.DeniedServiceOtherPort)
		_, err = cl.StartProcess(ctx, "store", client.ProcessRequest{Command: linkPerl(linkServer)})
		secretOK(t, err)
		if result := exec("app", linkPerl(linkClient, "store")); result.Stdout != "same" {
			t.Errorf("got %+v", result)
		}

		_, err = cl.Cancel(ctx, targets[open])
		secretOK(t, err)
		nodetest.Eventually(t, func() error {
			task, err := cl.Get(ctx, targets[open])
			if err == nil && task.Stopping {
				err = fmt.Errorf("task %s is still stopping", task.ID)
			}
			return err
		})
		wantRefusal("db:5432", client.DeniedServiceEnded)
	})
}

// guards P7
func TestLinkEndsWithItsOwnersRight(t *testing.T) {
	suite.Mark(t, suite.Cluster, suite.Full) // it waits for the next verdict
	t.Parallel()
	server := secretCluster(t, 1)[0]
	worker := nodetest.StartWorker(t, server, func(c *node.Config) { c.Labels = map[string]string{"name": c.Name} })
	ctx := t.Context()
	token, err := server.Admin.CreateToken(ctx, client.TokenRequest{Role: "submitter"})
	secretOK(t, err)
	owner := server.Client(t, token.Secret)
	spec := linkSpec(server)
	spec.Command = linkPerl(linkServer)
	target, err := owner.Submit(ctx, spec)
	secretOK(t, err)
	spec = linkSpec(worker, "db="+target.ID+":5432")
	spec.Command = linkPerl(`select undef, undef, undef, 0.05 until $c = IO::Socket::INET->new("db:5432"); sysread $c, $data, 1; print $!`)
	user, err := owner.Submit(ctx, spec)
	secretOK(t, err)
	nodetest.Eventually(t, func() error {
		user, err = server.Admin.Get(ctx, user.ID)
		secretOK(t, err)
		if user.Live == nil || linkTraffic(user.Live.Egress, "db:5432").Connections == 0 {
			return fmt.Errorf("task %s has not connected", user.ID)
		}
		return nil
	})

	if status, body := server.Do(t, "DELETE", "/v1/tokens/"+token.ID, server.AdminToken, ""); status >= 300 {
		t.Fatal(status, body)
	}
	user, err = server.Admin.Wait(ctx, user.ID)
	secretOK(t, err)
	if r := user.Result; !strings.Contains(r.Tail, "reset") || linkTraffic(r.Egress, "db:5432").Reason != client.DeniedServiceRight {
		t.Errorf("got %+v", r)
	}
}
