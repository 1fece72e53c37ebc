//go:build interop

//interop:apt gcc iproute2 libc6-dev libopenmpi-dev nftables openmpi-bin
//interop:conda distributed mpich=5 openmpi=5 pytorch-cpu

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/internal/poll"
)

func condaDir(t testing.TB) string {
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	return cache + "/holdfast/conda"
}

// withConda has a spec find the programs of conda-forge below $CONDA.
func withConda(t testing.TB, spec client.TaskSpec) client.TaskSpec {
	spec.Mounts = append(spec.Mounts, client.Mount{Source: condaDir(t)})
	spec.Env = map[string]string{"CONDA": condaDir(t)}
	spec.Resources.MemoryBytes = 2 << 30
	spec.Timeouts.Run = client.Duration(3 * time.Minute) // a rank that hangs keeps a CPU busy
	return spec
}

const torchProgram = `import torch, torch.distributed as dist
dist.init_process_group("gloo")
numbers = torch.arange(1 << 22, dtype=torch.int64) * (dist.get_rank() + 1)
dist.all_reduce(numbers)
print(dist.get_world_size(), "ranks:", numbers.sum().item())
dist.destroy_process_group()`

// torchrun has only the options of the manual, so it must find its addresses by its host name.
const torchrun = `printf %s "$0" >/tmp/train.py
exec $CONDA/pytorch-cpu/bin/torchrun --nnodes 3 --rdzv-backend c10d --rdzv-endpoint member-0 /tmp/train.py`

const daskProgram = `import socket
from distributed import Client
with Client("tcp://member-0:8786", timeout=120) as client:
    client.wait_for_workers(3)
    hosts = client.run(socket.gethostname)
    parts = [client.submit(bytes, 10_000_000 + i, workers=[worker]) for i, worker in enumerate(hosts)]
    print(*sorted(hosts.values()), client.submit(lambda parts: sum(map(len, parts)), parts).result())`

const dask = `PATH=$CONDA/distributed/bin:$PATH
worker() { dask worker tcp://member-0:8786 --host member-$HOLDFAST_RANK --no-dashboard --nthreads 1; }
[ $HOLDFAST_RANK = 0 ] || { worker; exit; }
dask scheduler --host member-0 --no-dashboard --dashboard-address member-0:8787 >/tmp/log 2>&1 &
worker >/tmp/log 2>&1 &
python -c "$0"`

// gangPrograms runs programs on three nodes.
type gangPrograms struct {
	gangClient
	wires *wires
	dir   string // tasks may mount it
}

func startGangPrograms(t *testing.T) gangPrograms {
	ctx, w, dir := t.Context(), layWires(t, 3), scratch(t)
	c := start(t, ctx, gangOptions(w, "HOLDFAST_SANDBOX_PATHS="+condaDir(t)+","+dir))
	p := gangPrograms{gangClient{t, ctx, dial(t, c)}, w, dir}
	p.check(os.Chmod(dir, 0o755))
	p.check(os.WriteFile(dir+"/ring.c", []byte(mpiProgram), 0o644))
	return p
}

func (p gangPrograms) in(t *testing.T) gangPrograms {
	p.TB, p.ctx = t, bounded(t)
	return p
}

// expectOutput runs a script in each of three members, with a program's text as $0.
func (p gangPrograms) expectOutput(want, script, program string, endsWithFirst bool) {
	p.Helper()
	spec := withConda(p, onePerNode(3, "sh", "-ec", script, program))
	spec.Mounts = append(spec.Mounts, client.Mount{Source: p.dir, Target: "/programs"})
	spec.GangEndsWithFirst = endsWithFirst
	if task := p.succeed(spec); !strings.Contains(task.Result.Tail, want) {
		p.Errorf("want %q, got:\n%s", want, task.Result.Tail)
	}
}

func (p gangPrograms) expectTorch() {
	const n = 1 << 22
	p.expectOutput(fmt.Sprintf("3 ranks: %d\n", (1+2+3)*n*(n-1)/2), torchrun, torchProgram, false)
}

// expectMPI compares the ranks on three members with three on one.
func (p gangPrograms) expectMPI(compile, mpirun string) {
	build := exec.Command("sh", "-ec", compile+" -o ring ring.c")
	build.Dir, build.Env = p.dir, append(os.Environ(), "CONDA="+condaDir(p))
	if out, err := build.CombinedOutput(); err != nil {
		p.Fatalf("%s: %v: %s", compile, err, out)
	}
	alone := withConda(p, onePerNode(0, "sh", "-ec", "OMPI_MCA_rmaps_base_oversubscribe=1 PRTE_MCA_rmaps_default_mapping_policy=:oversubscribe "+mpirun+" -n 3 /programs/ring 2>/dev/null"))
	alone.Mounts = append(alone.Mounts, client.Mount{Source: p.dir, Target: "/programs"})
	sums := p.succeed(alone).Result.Tail
	if !strings.Contains(sums, "3 ranks, 1048576 numbers") {
		p.Fatalf("on one node: %s", sums)
	}
	script := fmt.Sprintf("[ $HOLDFAST_RANK = 0 ] || exec sleep 3600\n%s hostname | sort\n%[1]s /programs/ring", mpirun)
	p.expectOutput("member-0\nmember-1\nmember-2\n"+sums, script, "sh", true)
}

// Debian's MPICH 4.0 is missing because it often hangs in MPI_Finalize over TCP, also without a sandbox.
var gangMPIs = map[string]struct{ compile, run string }{
	"Debian's Open MPI": {"mpicc.openmpi", "mpirun.openmpi"},
	"MPICH 5":           {"MPICH_CC=gcc $CONDA/mpich-5/bin/mpicc -Wl,-rpath,$CONDA/mpich-5/lib", "$CONDA/mpich-5/bin/mpirun"},
	"Open MPI 5":        {"OMPI_CC=gcc $CONDA/openmpi-5/bin/mpicc", "$CONDA/openmpi-5/bin/mpirun"},
}

// A neighbour on the same nodes has the same addresses, and dials the programs' ports meanwhile.
func TestInteropGangPrograms(t *testing.T) {
	p := startGangPrograms(t)
	neighbour := p.begin(client.TaskSpec{Gang: 3, Resources: client.Resources{CPUMillis: 100}, Command: perlCommand(`for (1..3000) {
	for $port (29400, 8786) { IO::Socket::INET->new("198.19.255.$_:$port") and die "reached $_:$port" for 1..3 } select undef, undef, undef, 0.5 }`)})
	t.Run("torchrun", func(t *testing.T) { p.in(t).expectTorch() })
	t.Run("Dask", func(t *testing.T) {
		p.in(t).expectOutput("member-0 member-1 member-2 30000003\n", dask, daskProgram, true)
	})
	for name, mpi := range gangMPIs {
		t.Run(name, func(t *testing.T) { p.in(t).expectMPI(mpi.compile, mpi.run) })
	}
	neighbour, err := p.cl.Get(p.ctx, neighbour.ID)
	if p.check(err); !running(neighbour) {
		t.Errorf("the neighbour: %+v", neighbour.Result)
	}
}

func TestInteropGangWithPacketLoss(t *testing.T) {
	p := startGangPrograms(t).in(t)
	for _, node := range p.wires.nodes {
		p.wires.in(node, "ip", "link", "set", "net", "gso_max_segs", "1") // or else 1 % of large batches would be lost
		p.wires.in(node, "nft", "add table ip loss; add chain ip loss in { type filter hook input priority 0; }; add rule ip loss in iifname net numgen random mod 100 0 drop")
	}
	p.expectTorch()
	p.expectMPI(gangMPIs["Open MPI 5"].compile, gangMPIs["Open MPI 5"].run)
}

// countTo has member 1 send numbers until it has a file, and member 0 check that none is missing.
const countTo = dialMember + `if ($ENV{HOLDFAST_RANK}) {
	$c = dial("member-0:5000"); until (-e "/tmp/stop" or $n == 1e5) { print $c ++$n, " " x 50000, "\n"; select undef, undef, undef, 0.002 } print $c "end\n"; exit }
$c = IO::Socket::INET->new(LocalPort => 5000, Listen => 1)->accept;
while (<$c>) { exit if $_ eq "end\n"; $_ == ++$n or die "got $_" } die "no end"`

func TestInteropGangOutlastsItsLinks(t *testing.T) {
	p := startGangPrograms(t).in(t)
	gang := p.begin(onePerNode(2, perlCommand(countTo)...))
	var seen int64
	for range 3 {
		poll.True(t, "more data arrives", func() bool {
			task, err := p.cl.Get(p.ctx, gang.ID)
			p.check(err)
			if task.Live == nil || len(task.Live.Egress) == 0 || task.Live.Egress[0].ReceivedBytes < seen+20e6 { // more than all buffers hold
				return false
			}
			seen = task.Live.Egress[0].ReceivedBytes
			return true
		})
		var reset []byte
		for _, node := range p.wires.nodes {
			out, err := exec.Command("nsenter", "--net=/proc/"+node+"/ns/net", "ss", "-KtH", "dport", "7700").Output()
			p.check(err)
			reset = append(reset, out...)
		}
		if len(reset) == 0 {
			t.Fatal("no link was reset: the kernel needs CONFIG_INET_DIAG_DESTROY")
		}
	}
	_, _ = p.cl.Exec(p.ctx, gang.Members[1].Task, client.ExecRequest{Command: []string{"touch", "/tmp/stop"}}, nil) // the member may end first
	p.awaitSuccess(gang.ID)
}

// behindNAT makes a router of a node's namespace, and gives the node a private one behind it.
func (w *wires) behindNAT(i int) (addr string) {
	router, inner, network := w.nodes[i], w.namespace(), fmt.Sprintf("192.168.%d.", i)
	w.in(router, "ip", "link", "add", "lan", "type", "veth", "peer", "name", "net", "netns", inner)
	w.in(router, "sh", "-ec", "ip addr add "+network+"1/24 dev lan; ip link set lan up; ip route add blackhole default; echo 1 >/proc/sys/net/ipv4/ip_forward")
	w.in(router, "nft", "add table ip nat; add chain ip nat out { type nat hook postrouting priority 100; }; add rule ip nat out oifname net masquerade")
	w.in(inner, "sh", "-ec", "ip link set lo up; ip addr add "+network+"2/24 dev net; ip link set net up; ip route add default via "+network+"1")
	w.nodes[i] = inner
	return network + "2:7700"
}

func TestInteropGangBehindNAT(t *testing.T) {
	for name, hidden := range map[string][]int{"one node dials directly": {2}, "a server relays": {1, 2}} {
		t.Run(name, func(t *testing.T) {
			w, addrs := layWires(t, 3), []string{"10.77.0.1:7700", "10.77.0.2:7700", "10.77.0.3:7700"}
			for _, i := range hidden {
				addrs[i] = w.behindNAT(i)
			}
			options := gangOptions(w)
			options.Listen = func(i int) (string, error) { return addrs[i], nil }
			wantRelayed(t, runOnTwoWorkers(t, options), int64(len(hidden)-1))
		})
	}
}

// allReduceProgram prints the median seconds of an all-reduce of 64 MB. Its arguments are the address of rank 0, and its own rank.
const allReduceProgram = `import statistics, sys, time, torch, torch.distributed as dist
dist.init_process_group("gloo", init_method=f"tcp://{sys.argv[1]}:29500", rank=int(sys.argv[2]), world_size=3)
numbers, times = torch.zeros(16_000_000), []
for _ in range(11):
    dist.barrier()
    began = time.perf_counter()
    dist.all_reduce(numbers)
    times.append(time.perf_counter() - began)
dist.destroy_process_group()
print("median", statistics.median(times))`

// BenchmarkGangAllReduce compares gloo in a gang of three with gloo in the network namespaces of its nodes. The goal is half the speed.
func BenchmarkGangAllReduce(b *testing.B) {
	r := startGangBench(b, "HOLDFAST_SANDBOX_PATHS="+condaDir(b))
	python := filepath.Join(condaDir(b), "pytorch-cpu/bin/python")
	seconds := func(output string) float64 {
		_, median, _ := strings.Cut(output, "median ")
		median, _, _ = strings.Cut(median, "\n")
		n, err := strconv.ParseFloat(median, 64)
		r.check(err)
		return n
	}
	var plain, gang float64
	for b.Loop() {
		ranks, ctx := errgroup.WithContext(r.ctx)
		outputs := make([][]byte, len(r.wires.nodes))
		for rank, node := range r.wires.nodes {
			cmd := exec.CommandContext(ctx, "nsenter", "--net=/proc/"+node+"/ns/net", python, "-c", allReduceProgram, "10.77.0.1", strconv.Itoa(rank))
			cmd.Env = []string{"GLOO_SOCKET_IFNAME=net", "OMP_NUM_THREADS=2"}
			ranks.Go(func() (err error) {
				outputs[rank], err = cmd.Output()
				return err
			})
		}
		r.check(ranks.Wait())
		plain += seconds(string(outputs[0]))
		spec := r.spread(3, "sh", "-c", `exec "$0" -c "$1" member-0 $HOLDFAST_RANK`, python, allReduceProgram)
		gang += seconds(r.succeed(withConda(b, spec)).Result.Tail)
	}
	b.ReportMetric(1000*plain/float64(b.N), "plain-ms")
	b.ReportMetric(1000*gang/float64(b.N), "gang-ms")
	b.ReportMetric(plain/gang, "speed-ratio")
}
