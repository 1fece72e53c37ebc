package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

const (
	accountOptions = "noheader|n parsable|p parsable2|P quiet|Q verbose|v version|V "
	noAccounts     = "holdfast has no Slurm accounts, and a job may name any. Tools such as Snakemake take an\nempty list to mean that. For shares and limits, see 'holdfast queue' and 'holdfast usage'."

	errNoHosts slurmError = "host list is empty"
)

func sacctmgr() command {
	return command{
		use: "sacctmgr [OPTION...] list ENTITY [CONDITION...]", short: "Print an empty list of Slurm's accounts", long: noAccounts,
		example: "  holdfast slurm sacctmgr -n -s list user ada format=account",
		options: accountOptions + "associations|s immediate|i readonly|r", mixed: true, run: (*invocation).sacctmgr,
	}
}

func (in *invocation) sacctmgr(ctx context.Context) error {
	if len(in.words) < 2 || !slices.Contains([]string{"list", "show"}, strings.ToLower(in.words[0])) {
		return errors.New("want list or show, with an entity such as user: 'holdfast user' and 'holdfast namespace' change users and limits")
	}
	if strings.HasPrefix(strings.ToLower(in.words[1]), "cluster") {
		in.header("Cluster")
		fmt.Fprintln(in.Out, translate.ClusterName)
		return nil
	}
	return in.listAccounts(ctx)
}

func sshare() command {
	return command{
		use: "sshare [OPTION...]", short: "Print an empty list of Slurm's shares", long: noAccounts,
		example: "  holdfast slurm sshare -U --format Account --noheader",
		options: accountOptions + "Users|U users|u= accounts|A= all|a long|l format|o= clusters|M=", mixed: true, run: (*invocation).listAccounts,
	}
}

func (in *invocation) listAccounts(context.Context) error {
	in.header("Account")
	return nil
}

func (in *invocation) header(name string) {
	if !in.given.Has("noheader") {
		fmt.Fprintln(in.Out, name)
	}
}

// showCluster serves scontrol ping, and show for config, node and partition.
func (in *invocation) showCluster(ctx context.Context, topic string, words []string) error {
	names, err := stepd.Hostnames(strings.Join(words, ","))
	if err != nil {
		return err
	}
	in.attempts = readAttempts
	if err := in.connect(); err != nil {
		return err
	}
	cluster, err := in.api.Partitions(ctx)
	var entries [][]string
	switch {
	case topic == "ping" && err == nil:
		fmt.Fprintf(in.Out, "Slurmctld(primary) at %s is UP\n", translate.ClusterName)
	case topic == "ping":
		fmt.Fprintf(in.Out, "Slurmctld(primary) at %s is DOWN\n", translate.ClusterName)
	case err != nil:
	case topic == "conf":
		fmt.Fprintln(in.Out, strings.Join(translate.DescribeConfig(cluster, followedVersion, recent), "\n"))
	case topic == "node":
		entries, err = translate.DescribeNodes(cluster, names)
	default:
		entries, err = translate.DescribePartitions(cluster, names)
	}
	for _, lines := range entries {
		for i := range lines {
			lines[i] = cli.Clean(lines[i])
		}
		in.printEntry(lines)
	}
	return err
}

func (in *invocation) showHostnames(list string) error {
	ofJob, _ := in.Env("SLURM_JOB_NODELIST")
	olderName, _ := in.Env("SLURM_NODELIST")
	hosts, err := stepd.Hostnames(cmp.Or(list, ofJob, olderName))
	if err == nil && len(hosts) == 0 {
		return errNoHosts
	}
	for _, host := range hosts {
		fmt.Fprintln(in.Out, host)
	}
	return err
}

func (in *invocation) showHostlist(list string, sorted bool) error {
	if strings.HasPrefix(list, "/") {
		text, err := os.ReadFile(list)
		if err != nil {
			return err
		}
		list = strings.Join(strings.Fields(string(text)), ",")
	}
	hosts, err := stepd.Hostnames(list)
	if err != nil || len(hosts) == 0 {
		return cmp.Or[error](err, errNoHosts)
	}
	if sorted {
		translate.SortHosts(hosts)
	}
	fmt.Fprintln(in.Out, translate.Hostlist(hosts))
	return nil
}

// printEntry prints one of scontrol show.
func (in *invocation) printEntry(lines []string) {
	if in.given.Has("oneliner") {
		fmt.Fprintln(in.Out, strings.Join(lines, " "))
	} else {
		fmt.Fprint(in.Out, strings.Join(lines, "\n   "), "\n\n")
	}
}
