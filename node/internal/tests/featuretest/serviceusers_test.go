package featuretest

import (
	"fmt"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/nodetest"
)

// busyServer reads its first connection only once it has a second, to which it says how many bytes that had before a clean end.
// It stays, because the end of a service refuses a connect that has yet to return.
const busyServer = `$l = IO::Socket::INET->new(LocalAddr => "127.0.0.1:5432", Listen => 64) or die;
$first = $l->accept; $second = $l->accept; $sum += $n while $n = sysread $first, $data, 65536; print $second defined $n ? $sum : "reset"; close $second; sleep`

const connectToDB = `select undef, undef, undef, 0.05 until $c = IO::Socket::INET->new("db:5432"); `

func checkDeliveryAtExit(t *testing.T, cl *client.Client, from, to *nodetest.Node) {
	const size = "500000" // more than the server's socket holds, and less than the others
	ctx := t.Context()
	spec := linkSpec(to)
	spec.Command = linkPerl(busyServer)
	server := accessMust(cl.Submit(ctx, spec))(t).ID
	defer func() { accessMust(cl.Cancel(ctx, server))(t) }()
	spec = linkSpec(from, "db="+server+":5432")
	spec.Command = linkPerl(connectToDB + `print $c "x" x ` + size)
	user := accessMust(cl.Submit(ctx, spec))(t).ID
	nodetest.Eventually(t, func() error {
		task := accessMust(cl.Get(ctx, user))(t)
		if task.Terminal() {
			t.Fatalf("it has ended before the server on %s has its bytes: %+v", to.Config.Name, task.Result)
		}
		if !strings.Contains(task.Waiting, "on its way to db:5432") {
			return fmt.Errorf("it is %s: %s", task.State, task.Waiting)
		}
		return nil
	})
	spec.Command = linkPerl(connectToDB + `print <$c>`)
	if got := runToEnd(t, cl, spec).Result.Tail; got != size {
		t.Errorf("the server on %s got %q bytes", to.Config.Name, got)
	}
	if task := accessMust(cl.Wait(ctx, user))(t); task.State != "succeeded" {
		t.Errorf("with a server on %s, it has %s: %+v", to.Config.Name, task.State, task.Result)
	}
}

// checkLostUser loses the first attempt of a service's user with its worker.
func checkLostUser(t *testing.T, server, worker *nodetest.Node, stateless bool) {
	ctx, cl := t.Context(), server.Admin
	db, user := linkSpec(server), linkSpec(worker, "db:5432")
	db.Name, user.Name = "db", "add"
	db.Command, user.Command = linkPerl(linkServer), linkPerl(`$| = 1; print "begun"; sleep if $ENV{HOLDFAST_ATTEMPT} == 1`)
	job := accessMust(cl.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{{Serves: []int{5432}, Stateless: stateless, TaskSpec: db}, {TaskSpec: user}}}))(t)
	var id string
	nodetest.Eventually(t, func() error {
		for task, err := range cl.JobTasks(ctx, job.ID) {
			secretOK(t, err)
			if id = task.ID; task.Step == "add" && task.State == "running" && stdoutOfTask(t, cl, id) == "begun" {
				return nil
			}
		}
		return fmt.Errorf("the user of job %s has not begun", job.ID)
	})
	host := secretHost(server)
	lost, _ := host.State.Node(fsm.NodeID(worker.ID()))
	accessMust(host.Propose(ctx, "", fsm.CmdExpireWorker, fsm.ExpireWorker{Node: lost.ID, Incarnation: lost.Incarnation}))(t)
	job = accessMust(cl.WaitJob(ctx, job.ID, nil))(t)
	result := accessMust(cl.Get(ctx, id))(t).Result
	if (job.State == "succeeded") != stateless || strings.Contains(result.Message, "may have written to a service") == stateless {
		t.Errorf("with stateless %t, the job has %s: %+v", stateless, job.State, result)
	}
}
