//go:build interop

//interop:apt acl gcc git libc6-dev libmpich-dev libopenmpi-dev mpich openmpi-bin prodigal python3 rsync unzip zip
//interop:conda mpich=5 openmpi=5

package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"holdfast/chaos/cluster"
)

const labUser, labGroup = 4001, 4100

// lab has a directory of root and a group, which tasks use under an account of that group.
type lab struct {
	*machines
	dir string
}

// labDir returns a directory that every user can reach.
func labDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/var/tmp", "holdfast-lab-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	command(t, "chmod", "755", dir)
	return dir
}

func startLab(t *testing.T) lab {
	needRoot(t)
	dir := labDir(t)
	paths := fmt.Sprintf("HOLDFAST_SANDBOX_PATHS=%s:rw:user=%d:group=%d", dir, labUser, labGroup)
	return lab{startNativeMachines(t, cluster.Options{Nodes: 1, Env: []string{paths}}), dir}
}

// newProject returns a new directory with the mode 2775.
func (l lab) newProject() string {
	dir, err := os.MkdirTemp(l.dir, "project-")
	l.ok(err)
	command(l.T, "chown", fmt.Sprint("0:", labGroup), dir)
	command(l.T, "chmod", "2775", dir)
	return dir
}

func (l lab) shell(dir string, args ...string) string {
	l.Helper()
	cmd := exec.CommandContext(l.ctx, args[0], args[1:]...)
	cmd.Dir = dir
	cmd.Env = []string{"PATH=/usr/bin:/usr/sbin", "LANG=C.UTF-8", "HOME=/nonexistent"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		l.Fatalf("on the host: %v: %s", err, out)
	}
	return string(out)
}

func (l lab) asAccount(dir, script string) string {
	l.Helper()
	return l.shell(dir, "setpriv", fmt.Sprint("--reuid=", labUser), fmt.Sprint("--regid=", labGroup), "--clear-groups", "sh", "-ec", "umask 022\n"+script)
}

func (l lab) inTasks(dir, script string, flags ...string) string {
	l.Helper()
	args := append([]string{"run", "--mount", dir + ":/lab:rw", "--work-dir", "/lab", "--timeout", "2m"}, flags...)
	return l.holdfast(append(args, "--", "sh", "-ec", script)...)
}

// compare requires the same names, types, owners, modes and content.
func (l lab) compare(inTask, onHost string) {
	l.Helper()
	const list = `find . -printf '%p %y %U:%G %m %l\n' | sort; find . -type f -exec sha256sum {} + | sort -k 2`
	got := l.shell(inTask, "sh", "-ec", list)
	want := l.shell(onHost, "sh", "-ec", list)
	if got != want {
		l.Errorf("the tasks have left:\n%s\nbut on the host:\n%s", got, want)
	}
}

// genome returns a sequence with enough genes for Prodigal to train on.
func genome(sample uint64) string {
	random := rand.New(rand.NewPCG(sample, 0))
	codons := strings.Fields("GCT GCG AAA GAA GAT CTG ATT GGT CGT ACC TTC CAG AAC GTG CCG AGC")
	var text strings.Builder
	fmt.Fprintf(&text, ">sample%d\n", sample)
	for range 60 {
		text.WriteString("TTAATTAAGGAGGTTAACCATG\n")
		for range 100 + random.IntN(300) {
			text.WriteString(codons[random.IntN(len(codons))])
		}
		text.WriteString("TAA\n")
	}
	return text.String()
}

// Prodigal copies a pipe into a file of its working directory that it names by its process ID.
// No sample's pipe ends before all six have begun.
const prodigalSample = `i=$HOLDFAST_ARRAY_INDEX
{ cat $i.fna; touch $i.begun; until [ $(ls *.begun | wc -l) = 6 ]; do sleep 0.1; done; } | prodigal -q -a $i.faa -o $i.gbk >/dev/null`

func TestInteropProdigalArray(t *testing.T) {
	l := startLab(t)
	onHost, inTasks := l.newProject(), l.newProject()
	for _, dir := range []string{onHost, inTasks} {
		for sample := uint64(1); sample <= 6; sample++ {
			l.ok(os.WriteFile(fmt.Sprintf("%s/%d.fna", dir, sample), []byte(genome(sample)), 0o644))
		}
	}
	l.asAccount(onHost, "for HOLDFAST_ARRAY_INDEX in 1 2 3 4 5 6; do ("+prodigalSample+") & done; wait")
	l.contains(l.shell(onHost, "cat", "6.faa"), ">sample6_50 ")
	l.inTasks(inTasks, prodigalSample, "--array", "1-6", "--cpus", "0.1", "--max-cpus", "1", "--memory", "128MiB")
	l.compare(inTasks, onHost)
}

// labTrees makes one tree of the account, and one of a colleague.
var labTrees = fmt.Sprintf(`umask 022; for tree in own colleague; do
	mkdir -p $tree/sub/deep $tree/private; echo data >$tree/sub/data; echo 'echo run' >$tree/run; ln -s sub/data $tree/link
	chmod 2775 $tree $tree/sub; chmod 2750 $tree/private; chmod 775 $tree/run; chmod 664 $tree/sub/data
done; chown -hR %d own; chown -hR %d colleague`, labUser, labUser+1)

func TestInteropFileToolsInAGroupsDirectory(t *testing.T) {
	l := startLab(t)
	scripts, err := txtar.ParseFile("testdata/filetools.txtar")
	l.ok(err)
	for _, script := range scripts.Files {
		t.Run(script.Name, func(t *testing.T) {
			l := lab{l.in(t), l.dir}
			onHost, inTask := l.newProject(), l.newProject()
			l.shell(onHost, "sh", "-ec", labTrees)
			l.shell(inTask, "sh", "-ec", labTrees)
			want := l.asAccount(onHost, string(script.Data))
			if got := l.inTasks(inTask, string(script.Data)); got != want {
				t.Errorf("the task printed:\n%s\nbut on the host:\n%s", got, want)
			}
			l.compare(inTask, onHost)
		})
	}
}

// mpiProgram passes messages of up to 4 MiB around a ring.
const mpiProgram = `#include <mpi.h>
#include <stdio.h>
static int out[1 << 20], in[1 << 20];
int main(int argc, char **argv) {
	int rank, size;
	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &size);
	for (int n = 1; n <= 1 << 20; n *= 4) {
		long own = 0, sum;
		for (int i = 0; i < n; i++) out[i] = i + rank;
		MPI_Sendrecv(out, n, MPI_INT, (rank + 1) % size, 0, in, n, MPI_INT, (rank + size - 1) % size, 0, MPI_COMM_WORLD, MPI_STATUS_IGNORE);
		for (int i = 0; i < n; i++) own += (long)in[i] * (rank + 1);
		MPI_Reduce(&own, &sum, 1, MPI_LONG, MPI_SUM, 0, MPI_COMM_WORLD);
		if (rank == 0) printf("%d ranks, %d numbers: %ld\n", size, n, sum);
	}
	return MPI_Finalize();
}`

func TestInteropMPI(t *testing.T) {
	h := startProgramHost(t)
	const asRoot = "export OMPI_ALLOW_RUN_AS_ROOT=1 OMPI_ALLOW_RUN_AS_ROOT_CONFIRM=1\n"
	for name, mpi := range map[string]struct{ compile, run string }{
		"Debian's MPICH":    {"mpicc.mpich", "mpiexec.mpich"},
		"Debian's Open MPI": {"mpicc.openmpi", "mpiexec.openmpi --oversubscribe"},
		"MPICH 5":           {"MPICH_CC=gcc $CONDA/mpich-5/bin/mpicc -Wl,-rpath,$CONDA/mpich-5/lib", "$CONDA/mpich-5/bin/mpiexec"},
		"Open MPI 5":        {"OMPI_CC=gcc $CONDA/openmpi-5/bin/mpicc", "$CONDA/openmpi-5/bin/mpiexec --oversubscribe"},
	} {
		t.Run(name, func(t *testing.T) {
			ring := filepath.Join(t.TempDir(), "ring")
			h.in(t).ok(os.WriteFile(ring+".c", []byte(mpiProgram), 0o644))
			run := asRoot + mpi.run + " -n 2 "
			want := h.onHost(t, fmt.Sprintf("%s -o %q %q\n%s%[2]q", mpi.compile, ring, ring+".c", run))
			h.in(t).contains(want, "2 ranks, 1048576 numbers")
			for _, runtime := range []string{"native", "gvisor"} {
				got, err := h.inTask(t, runtime, run+"/work/ring", "--input", ring)
				if err != nil || got != want {
					t.Errorf("%s: %v:\n%s\nbut on the host:\n%s", runtime, err, got, want)
				}
			}
		})
	}
}
