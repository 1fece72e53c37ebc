package e2e

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/cluster"
	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/internal/poll"
)

// rshPort is where each member has its remote shell.
const rshPort = 3129

// gangOptions offer one CPU on each node, so that a member's reservation decides how many share a node.
func gangOptions(w *wires, env ...string) cluster.Options {
	options := w.options()
	options.Env = append([]string{"HOLDFAST_CPU_MILLIS=1000", "HOLDFAST_LEASE=14s", "HOLDFAST_DRAIN=100ms"}, env...)
	return options
}

// onePerNode is a gang for nodes with gangOptions.
func onePerNode(size int, command ...string) client.TaskSpec {
	return client.TaskSpec{Gang: size, Command: command, Resources: client.Resources{CPUMillis: 600, MaxCPUMillis: 1000, MemoryBytes: 1 << 30}}
}

// gangClient is for tests and benchmarks.
type gangClient struct {
	testing.TB
	ctx context.Context
	cl  *client.Client
}

func (g gangClient) check(err error) {
	g.Helper()
	if err != nil {
		g.Fatal(err)
	}
}

// succeed runs a task to its end.
func (g gangClient) succeed(spec client.TaskSpec) *client.Task {
	g.Helper()
	task, err := g.cl.Submit(g.ctx, spec)
	g.check(err)
	return g.awaitSuccess(task.ID)
}

func (g gangClient) awaitSuccess(id string) *client.Task {
	g.Helper()
	task, err := g.cl.Wait(g.ctx, id)
	g.check(err)
	if task.State == "succeeded" && task.Attempt == 1 {
		return task
	}
	for rank, m := range task.Members {
		if member, err := g.cl.Get(g.ctx, m.Task); err == nil && rank > 0 {
			g.Logf("member %d: %+v", rank, member.Result)
		}
	}
	g.Fatalf("attempt %d has %s: %+v", task.Attempt, task.State, task.Result)
	return nil
}

// begin returns once the task's command has started.
func (g gangClient) begin(spec client.TaskSpec) *client.Task {
	g.Helper()
	task, err := g.cl.Submit(g.ctx, spec)
	g.check(err)
	g.exec(task.ID, "true")
	task, err = g.cl.Get(g.ctx, task.ID)
	g.check(err)
	return task
}

func (g gangClient) exec(task string, command ...string) string {
	g.Helper()
	result, err := g.cl.Exec(g.ctx, task, client.ExecRequest{Command: command}, nil)
	g.check(err)
	if result.ExitCode != 0 {
		g.Fatalf("%s: %+v", command, result)
	}
	return result.Stdout
}

func (g gangClient) expect(task string, want string, command ...string) {
	g.Helper()
	if got := g.exec(task, command...); got != want {
		g.Errorf("%s: got %q, want %q", command, got, want)
	}
}

// dialMember is for Perl. It tries until the member listens.
const dialMember = `sub dial { for (1..3000) { my $c = IO::Socket::INET->new($_[0]); return $c if $c; select undef, undef, undef, 0.02 } die $! }
`

// greeter tells its rank on port 5000 of its eth0 alone, by TCP and by UDP.
const greeter = `use IO::Select; $rank = $ENV{HOLDFAST_RANK}; %at = (LocalAddr => "member-$rank:5000");
$udp = IO::Socket::INET->new(%at, Proto => "udp") or die; $tcp = IO::Socket::INET->new(%at, Listen => 64) or die;
for (;;) { for $ready (IO::Select->new($tcp, $udp)->can_read) {
	if ($ready == $udp) { $udp->recv($data, 65536); $udp->send(length $data) } else { print { $tcp->accept } "$rank" }
} }`

// askAll prints each member's rank, and what it has received of the largest datagram, which takes two packets.
const askAll = dialMember + `for $rank (0..$ENV{HOLDFAST_GANG_SIZE} - 1) {
	print readline dial("member-$rank:5000");
	$udp = IO::Socket::INET->new(PeerAddr => "member-$rank:5000", Proto => "udp"); $udp->send("x" x 65507); $udp->recv($length, 10); print ":$length " }`

// tryAll names each of its arguments that takes a connection.
const tryAll = `IO::Socket::INET->new(PeerAddr => $_, Timeout => 0.2) and print "reached $_ " for @ARGV; print "done"`

func perlCommand(script string, args ...string) []string {
	return append(perlTask(script).Command, args...)
}

// guards P7
func TestGangHasAPrivateNetwork(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	ctx := bounded(t)
	c := start(t, ctx, gangOptions(layWires(t, 3)))
	first, others := leader(t, ctx, c)
	g := gangClient{t, ctx, dial(t, c, others[0])}
	_, err := g.cl.Drain(ctx, first.ID, client.DrainRequest{Drain: true})
	g.check(err)

	small := client.Resources{CPUMillis: 50, MaxCPUMillis: 1000, MemoryBytes: 64 << 20}
	server := g.begin(client.TaskSpec{Command: perlCommand(lineEcho), Resources: small})
	spec := onePerNode(3, perlCommand(greeter)...)
	spec.Resources.CPUMillis, spec.Services = 350, []string{"db=" + server.ID + ":5432"} // two share a node
	gang := g.begin(spec)
	const everyone = "0:65507 1:65507 2:65507 "
	for rank, m := range gang.Members {
		g.expect(m.Task, everyone, perlCommand(askAll)...)
		g.expect(m.Task, "echo\n", perlCommand(dialMember+`$c = dial("db:5432"); print $c "echo\n"; print scalar <$c>`)...)
		g.expect(gang.ID, fmt.Sprintf("member-%d 198.19.255.%d\n", rank, rank+1), "sh", "-c", fmt.Sprintf(`$HOLDFAST_RSH member-%d 'echo $(hostname) $(hostname -i)'`, rank))
	}
	g.expect(gang.ID, "done", perlCommand(tryAll, others[0].Addr, others[1].Addr)...)

	inside := []string{"198.19.255.1:5000", "198.19.255.2:5000", "198.19.255.3:5000"}
	neighbour := g.begin(client.TaskSpec{Gang: 3, Command: []string{"sleep", "3600"}, Resources: small})
	g.expect(neighbour.ID, "done", perlCommand(tryAll, inside...)...)
	user := g.begin(client.TaskSpec{
		Command: []string{"sleep", "3600"}, Resources: small,
		Services: []string{"web=" + gang.ID + ":5000", fmt.Sprintf("rsh=%s:%d", gang.ID, rshPort)},
	})
	g.expect(user.ID, "done", perlCommand(tryAll, append(inside, fmt.Sprint("rsh:", rshPort))...)...)
	g.expect(user.ID, "0", perlCommand(dialMember+`print readline dial("web:5000")`)...)

	conn, err := g.cl.DialTask(ctx, gang.ID, 5000)
	g.check(err)
	defer conn.Close()
	if got, err := io.ReadAll(conn); string(got) != "0" {
		t.Errorf("forwarding to member 0: %q, %v", got, err)
	}
	for task, port := range map[string]int{gang.ID: rshPort, gang.Members[1].Task: 5000} {
		if _, err := g.cl.DialTask(ctx, task, port); err == nil || !strings.Contains(err.Error(), "gang") {
			t.Errorf("forwarding to port %d of task %s: %v", port, task, err)
		}
	}

	kill(t, first)
	poll.Succeeds(t, "the members reach each other without their leader", func() error {
		result, err := g.cl.Exec(ctx, gang.ID, client.ExecRequest{Command: perlCommand(askAll)}, nil)
		if err == nil && result.Stdout != everyone {
			t.Fatalf("got %+v", result)
		}
		return err
	})
}

// lastWords has every other member send 8 MB to member 0, and exit while much of that is still in its socket.
const lastWords = dialMember + `$data = join "", map { pack "N*", 1000 * $_ .. 1000 * $_ + 999 } 1..2000;
if ($ENV{HOLDFAST_RANK}) { print { dial("member-0:5000") } $data; exit }
$l = IO::Socket::INET->new(LocalPort => 5000, Listen => 64) or die; undef $/;
readline($l->accept) eq $data or die "other data" for 2..$ENV{HOLDFAST_GANG_SIZE}`

func wantRelayed(t *testing.T, task *client.Task, relayed int64) {
	t.Helper()
	if !slices.ContainsFunc(task.Result.Egress, func(row client.HostTraffic) bool { return row.Relayed == relayed && row.ReceivedBytes > 8e6 }) {
		t.Errorf("want %d relayed links, got %+v", relayed, task.Result.Egress)
	}
}

// runOnTwoWorkers adds them to a cluster of one server, and runs lastWords there.
func runOnTwoWorkers(t *testing.T, options cluster.Options) *client.Task {
	ctx := bounded(t)
	options.Nodes = 1
	c := start(t, ctx, options)
	g := gangClient{t, ctx, dial(t, c, c.Nodes[0])}
	_, err := g.cl.Drain(ctx, c.Nodes[0].ID, client.DrainRequest{Drain: true})
	g.check(err)
	for range 2 {
		_, err := c.GrowWorker(ctx)
		g.check(err)
	}
	return g.succeed(onePerNode(2, perlCommand(lastWords)...))
}

func TestGangIsRelayedWithoutARoute(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	w := layWires(t, 3)
	w.in(w.nodes[1], "ip", "route", "add", "unreachable", "10.77.0.3")
	w.in(w.nodes[2], "ip", "route", "add", "unreachable", "10.77.0.2")
	wantRelayed(t, runOnTwoWorkers(t, gangOptions(w)), 1)
}
