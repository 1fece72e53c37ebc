package clustercmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func clockCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "clock", Short: "Compare the cluster's time with the nodes' clocks", Args: cli.ExactArgs(0),
		Long: `Compare the cluster's time with the nodes' clocks. Deadlines, schedules and
retention go by the cluster's time, which follows a majority of the voters.`,
		Example: "  holdfast cluster clock",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.ClockStatus, error) {
			return cl.Clock(ctx)
		}, func(s *client.ClockStatus) { printClock(a, s) }),
	}
	reset := &cobra.Command{
		Use: "reset", Short: "Set the cluster's time to that of the servers' clocks",
		Long: `Set the cluster's time to that of the servers' clocks, if it is more than a
minute off. Correct the clocks first. Setting the time back signs every user
out and ends all preview links. Expired tokens stay expired, and no schedule
repeats a tick.`,
		Example: "  holdfast cluster clock reset --yes",
	}
	accept := &cobra.Command{
		Use: "accept", Short: "End the grace period after a long gap in time",
		Long: `End the grace period after a long gap in time, such as an outage. Workspaces,
results and logs that have become too old are then deleted.`,
		Example: "  holdfast cluster clock accept --yes",
	}
	changesClock(a, reset, clockResetQuestion, (*client.Client).ResetClock)
	changesClock(a, accept, clockAcceptQuestion, (*client.Client).AcceptClockGap)
	c.AddCommand(reset, accept)
	return c
}

type clockChange func(*client.Client, context.Context, ...client.CallOption) (*client.ClockStatus, error)

// changesClock makes a command ask a question, unless that is empty, and then make a change.
func changesClock(a *cli.App, c *cobra.Command, question func(*client.ClockStatus) string, change clockChange) {
	yes := c.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	c.Args = cli.ExactArgs(0)
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.ClockStatus, error) {
		before, err := cl.Clock(ctx)
		if err != nil {
			return nil, err
		}
		text := question(before)
		if err := a.Confirm(*yes || text == "", func() (string, error) { return text, nil }); err != nil {
			return nil, err
		}
		after, err := change(cl, ctx)
		if err == nil && text == "" {
			a.Note("there was nothing to %s", c.Name())
		}
		return after, err
	}, func(s *client.ClockStatus) { printClock(a, s) })
}

func clockResetQuestion(s *client.ClockStatus) string {
	switch {
	case !s.Wrong || s.Agreed == nil:
		return ""
	case s.Agreed.After(s.Time):
		return fmt.Sprintf("Set the cluster's time forward from %s to %s, ending the tasks that time out by then?", cli.Stamp(&s.Time), cli.Stamp(s.Agreed))
	}
	return fmt.Sprintf("Set the cluster's time back from %s to %s, signing every user out?", cli.Stamp(&s.Time), cli.Stamp(s.Agreed))
}

func clockAcceptQuestion(s *client.ClockStatus) string {
	if s.Gap == nil {
		return ""
	}
	return fmt.Sprintf("Accept that it is %s, and delete %s?", cli.Stamp(&s.Time), dueAfterGap(s.Gap))
}

func dueAfterGap(gap *client.ClockGap) string {
	return fmt.Sprintf("%d workspace(s) and the results of %d task(s)", gap.DueWorkspaces, gap.DueResults)
}

func printClock(a *cli.App, s *client.ClockStatus) {
	agreed := "no majority agrees"
	if s.Agreed != nil {
		agreed = cli.Stamp(s.Agreed)
	}
	a.Fields("Cluster time", cli.Stamp(&s.Time), "Voters' clocks", agreed)
	a.Say("")
	t := a.Table("NODE", "VOTER", "AHEAD BY", "STATUS")
	for _, n := range s.Nodes {
		voter := "no"
		if n.Voter {
			voter = "yes"
		}
		ahead := time.Duration(n.Ahead * float64(time.Second)).Round(time.Millisecond).String()
		switch {
		case n.Error != "":
			t.Row(n.Name, voter, "", n.Error)
		case n.Wrong:
			t.Row(n.Name, voter, ahead, "wrong")
		default:
			t.Row(n.Name, voter, ahead, "ok")
		}
	}
	t.Print(a.Out)
	if gap := s.Gap; gap != nil {
		a.Say("\nThe time jumped from %s to %s.", cli.Stamp(&gap.From), cli.Stamp(&gap.To))
		a.Say("Once a leader has run for %s, it deletes %s.", gap.Grace, dueAfterGap(gap))
		if len(gap.Workspaces) > 0 {
			a.Say("Workspaces: %s", cli.Clean(strings.Join(gap.Workspaces, ", ")))
		}
	}
	if s.Wrong {
		a.Say("\nThe cluster's time is wrong. If the clocks are right, run: holdfast cluster clock reset")
	}
}
