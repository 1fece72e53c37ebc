package gangnet

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"holdfast/client"
	"holdfast/internal/gang"
	"holdfast/node/internal/framework/attempt"
	"holdfast/sandbox"
)

// These are added to a member's limits for its listener, so that its command has all that it asked for.
const (
	listenerBytes   = 4 << 20
	listenerThreads = 16
)

// The host files of the two kinds of mpirun, in sandbox.MemberDir.
const openMPIHosts, hydraHosts = "openmpi-hosts", "hydra-hosts"

// mpiVariables point each mpirun at the remote shell and its host file.
var mpiVariables = [][2]string{
	// Open MPI 4
	{"OMPI_MCA_plm_rsh_agent", gang.RshProgram},
	{"OMPI_MCA_orte_default_hostfile", sandbox.MemberDir + "/" + openMPIHosts},
	// Open MPI 5
	{"PRTE_MCA_plm_ssh_agent", gang.RshProgram},
	{"PRTE_MCA_prte_default_hostfile", sandbox.MemberDir + "/" + openMPIHosts},
	// MPICH
	{"HYDRA_LAUNCHER", "ssh"},
	{"HYDRA_LAUNCHER_EXEC", gang.RshProgram},
	{"HYDRA_HOST_FILE", sandbox.MemberDir + "/" + hydraHosts},
}

// hostsOf names the members of a Slurm job after their nodes too, unless a name would not tell them apart.
func hostsOf(a *attempt.Attempt, places []place) (hosts []sandbox.MemberHost) {
	uses := map[string]int{}
	for _, place := range places {
		uses[place.Name]++
	}
	for rank, place := range places {
		host := sandbox.MemberHost{Address: netip.AddrFrom4(gang.MemberAddress(rank))}
		if a.Spec.Slurm != nil && uses[place.Name] == 1 {
			host.Names = []string{place.Name}
		}
		host.Names = append(host.Names, client.MemberName(rank))
		hosts = append(hosts, host)
	}
	return hosts
}

// setVariables needs Sandbox.Member.
func setVariables(a *attempt.Attempt) {
	member := a.Sandbox.Member
	a.SetEnv(gang.RankVariable, strconv.Itoa(member.Rank))
	a.SetEnv(gang.SizeVariable, strconv.Itoa(len(member.Hosts)))
	if a.Sandbox.Proxy == nil {
		return
	}
	var direct []string
	for _, host := range member.Hosts {
		direct = append(append(direct, host.Aliases()...), host.Address.String()) // Python knows no ranges
	}
	for _, name := range []string{"NO_PROXY", "no_proxy"} {
		if own, _ := lookUp(a.Sandbox.Env, name); own != "*" { // curl and Python know that only alone
			a.SetEnv(name, strings.TrimPrefix(own+","+strings.Join(direct, ","), ","))
		}
	}
}

func lookUp(env []string, name string) (value string, found bool) {
	for _, entry := range slices.Backward(env) {
		if value, found := strings.CutPrefix(entry, name+"="); found {
			return value, true
		}
	}
	return "", false
}

// addRemoteShell lets members run commands in each other. mpirun gets a slot for each CPU that a member has reserved.
func addRemoteShell(a *attempt.Attempt) {
	limits := &a.Sandbox.Limits
	slots := max(1, limits.CPUMillis/1000)
	limits.MemoryBytes = cmp.Or(limits.MemoryBytes, sandbox.DefaultMemoryBytes) + listenerBytes
	limits.PIDs = cmp.Or(limits.PIDs, sandbox.DefaultPIDs) + listenerThreads

	files := map[string]string{}
	for rank := range a.Sandbox.Member.Hosts {
		files[openMPIHosts] += fmt.Sprintf("%s slots=%d\n", client.MemberName(rank), slots)
		files[hydraHosts] += fmt.Sprintf("%s:%d\n", client.MemberName(rank), slots)
	}
	a.Sandbox.Member.Files = files
	a.Sandbox.Program = gang.RshProgram
	a.SetEnv(gang.RshVariable, gang.RshProgram)
	for _, variable := range mpiVariables {
		if _, chosen := lookUp(a.Spec.Env, variable[0]); !chosen {
			a.SetEnv(variable[0], variable[1])
		}
	}

	var listener sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background()) // it ends with its sandbox
	a.OnStart(func(instance sandbox.Instance) {
		if host, native := instance.(sandbox.Host); native {
			command := sandbox.Command{Command: gang.ListenerCommand, Env: a.Sandbox.Env, WorkDir: a.Sandbox.WorkDir, NoStdin: true}
			listener.Go(func() { runListener(ctx, a, host, command) })
		}
	})
	a.Defer(func() {
		cancel()
		listener.Wait()
	})
}

// runListener uses Exec, whose commands neither delay the task's end nor count as its background processes.
// If it fails, the remote shell of another member says so.
func runListener(ctx context.Context, a *attempt.Attempt, host sandbox.Host, command sandbox.Command) {
	process, err := host.Exec(ctx, command)
	if err != nil { // a brief command may have ended already
		a.Host.Log.Debug("a member has no remote shell", "task", a.Key.Task, "error", err)
		return
	}
	process.Wait(io.Discard, io.Discard)
}
