package taskio

import (
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/lazyregexp"
	"holdfast/internal/units"
)

func DescribeEgress(traffic []client.HostTraffic) string {
	var lines []string
	for _, t := range traffic {
		line := fmt.Sprintf("%s: %s sent, %s received, %d denied", t.Host, units.FormatSize(t.SentBytes), units.FormatSize(t.ReceivedBytes), t.Denied)
		if t.Relayed > 0 {
			line += fmt.Sprintf(", %d of %d connections through a server", t.Relayed, t.Connections)
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

var NoNetworkOutput = lazyregexp.New(`(?i)could not resolve host|failure in name resolution|EAI_AGAIN|network is unreachable|dial tcp: lookup`)

// HintDenials says why a task's connections were refused.
func HintDenials(a *cli.App, t *client.Task, traffic []client.HostTraffic) {
	for _, host := range traffic {
		if host.Denied > 0 {
			a.Note("task %s was denied %s: %s", t.ID, cli.Clean(host.Host), cli.Clean(host.Advice()))
		}
	}
}

// hintEgress says what would have let a finished task reach the network.
func hintEgress(a *cli.App, t *client.Task) {
	HintDenials(a, t, t.Result.Egress)
	usedProxy := slices.ContainsFunc(t.Result.Egress, func(h client.HostTraffic) bool { return h.Host != client.GangHost })
	if t.State == "failed" && !usedProxy && NoNetworkOutput.MatchString(t.Result.Tail) {
		a.Note("task %s reaches only allowed hosts: add --allow-host HOST", t.ID)
	}
}
