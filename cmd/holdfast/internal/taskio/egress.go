package taskio

import (
	"fmt"
	"strings"

	"holdfast/client"
	"holdfast/client/lazyregexp"
	"holdfast/cmd/holdfast/internal/cli"
)

func DescribeEgress(traffic []client.HostTraffic) string {
	var lines []string
	for _, t := range traffic {
		lines = append(lines, fmt.Sprintf("%s: %s sent, %s received, %d denied", t.Host, cli.Size(t.SentBytes), cli.Size(t.ReceivedBytes), t.Denied))
	}
	return strings.Join(lines, "\n")
}

var NoNetworkOutput = lazyregexp.New(`(?i)could not resolve host|failure in name resolution|EAI_AGAIN|network is unreachable|dial tcp: lookup`)

// hintEgress says what would have let a finished task reach the network.
func hintEgress(a *cli.App, t *client.Task) {
	for _, host := range t.Result.Egress {
		if host.Denied > 0 {
			a.Note("task %s was denied %s: %s", t.ID, cli.Clean(host.Host), cli.Clean(host.Advice()))
		}
	}
	if t.State == "failed" && len(t.Result.Egress) == 0 && NoNetworkOutput.MatchString(t.Result.Tail) {
		a.Note("task %s reaches only allowed hosts: add --allow-host HOST", t.ID)
	}
}
