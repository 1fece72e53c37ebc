package drill

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"holdfast/chaos/cluster"
	"holdfast/chaos/fault"
	"holdfast/client"
)

// serviceUsers is the size of the array. Its first half ends before the faults, and the rest after them.
const serviceUsers = 12

// keepNames remembers the line of each connection, and responds with its attempt and the number of different lines.
// An empty line only asks.
const keepNames = `use IO::Socket::INET;
$SIG{PIPE} = 'IGNORE';
my $server = IO::Socket::INET->new(LocalAddr => '127.0.0.1:7000', Listen => 64) or die $!;
while (my $conn = $server->accept) {
	defined(my $line = <$conn>) or next;
	$names{$line} = 1 if $line ne "\n";
	print $conn "$ENV{HOLDFAST_TASK_ID}.$ENV{HOLDFAST_ATTEMPT} ", scalar(keys %names), "\n";
}`

// sendName prints the response to the name of its attempt, so one that runs again is counted twice. Like many clients
// it connects again and again, so it would find a fresh instance. The indexes above $ARGV[0] send once more when the
// file $ARGV[1] exists. Index $ARGV[0] ends only when one of those has been counted.
const sendName = `use IO::Socket::INET;
$SIG{PIPE} = 'IGNORE';
my $index = $ENV{HOLDFAST_ARRAY_INDEX} // 0;
my $name = $index ? "$ENV{HOLDFAST_TASK_ID}.$ENV{HOLDFAST_ATTEMPT}" : "";
sub pause { select(undef, undef, undef, 0.2) }
sub ask {
	for (;; pause()) {
		my $conn = IO::Socket::INET->new('names:7000') or next;
		print $conn "$name\n";
		defined(my $response = <$conn>) or next;
		return $response;
	}
}
ask();
pause() while $index == $ARGV[0] and (split ' ', ask())[1] <= $ARGV[0];
pause() until $index <= $ARGV[0] or -e "/shared/$ARGV[1]";
print ask();`

// service kills the leader under a job with a service, then the leader and the service's node under another,
// and then the users' node under a third.
func (d *Drill) service(ctx context.Context) error {
	if err := d.killLeaderUnderService(ctx); err != nil {
		return fmt.Errorf("while the leader dies: %w", err)
	}
	if err := d.killService(ctx); err != nil {
		return fmt.Errorf("while the leader and the service's node die: %w", err)
	}
	if err := d.killUsers(ctx); err != nil {
		return fmt.Errorf("while the users' node dies: %w", err)
	}
	return nil
}

func (d *Drill) killLeaderUnderService(ctx context.Context) error {
	const release = "leader.release"
	job, leader, err := d.startService(ctx, release)
	if err != nil {
		return err
	}
	if err := errors.Join(leader.Kill(), d.release(release), d.awaitJob(ctx, job, "succeeded")); err != nil {
		return err
	}
	return errors.Join(d.judgeUsers(ctx, job), d.Lab.PowerUp(ctx, leader))
}

func (d *Drill) killService(ctx context.Context) error {
	const release = "service.release"
	job, leader, err := d.startService(ctx, release)
	if err != nil {
		return err
	}
	host := d.Lab.Workers()[0]
	err = errors.Join(leader.Kill(), host.Kill(), d.release(release), d.Lab.PowerUp(ctx, leader, host), d.awaitJob(ctx, job, "failed", "succeeded"))
	if err != nil {
		return err
	}
	ended, err := d.Client.Job(ctx, job)
	if err != nil {
		return err
	}
	if ended.State == "succeeded" {
		d.wrong = append(d.wrong, "job "+job+" has succeeded, although its service was killed")
		return nil
	}
	return d.retryWithService(ctx, job)
}

// killUsers accepts a job that fails, and one that succeeds with each user counted once.
func (d *Drill) killUsers(ctx context.Context) error {
	const release = "users.release"
	job, _, err := d.startService(ctx, release)
	if err != nil {
		return err
	}
	host := d.Lab.Workers()[1]
	if err := errors.Join(host.Kill(), d.Lab.PowerUp(ctx, host), d.release(release), d.awaitJob(ctx, job, "failed", "succeeded")); err != nil {
		return err
	}
	ended, err := d.Client.Job(ctx, job)
	if err != nil {
		return err
	}
	if ended.State == "succeeded" {
		return d.judgeUsers(ctx, job)
	}
	return d.retryWithService(ctx, job)
}

func (d *Drill) retryWithService(ctx context.Context, job string) error {
	if _, err := d.Client.RetryJob(ctx, job, client.RetryLimits{}); err != nil {
		return err
	}
	if err := d.awaitJob(ctx, job, "succeeded"); err != nil {
		return err
	}
	return d.judgeUsers(ctx, job)
}

// startService submits a job whose service is on the first worker, and returns once half of its users have succeeded.
func (d *Drill) startService(ctx context.Context, release string) (id string, leader *fault.Node, _ error) {
	workers := d.Lab.Workers()
	step := func(name string, on *fault.Node, script string) client.StepSpec {
		return client.StepSpec{TaskSpec: client.TaskSpec{
			Name: name, Command: []string{"perl", "-e", script, strconv.Itoa(serviceUsers / 2), release},
			Resources:   client.Resources{CPUMillis: 50, MemoryBytes: 32 << 20, PIDs: 16},
			Constraints: []client.Constraint{{Key: fault.WorkerLabel, Op: "in", Values: []string{on.Name}}},
			Mounts:      []client.Mount{{Source: d.Dir, Target: "/shared"}},
		}}
	}
	names, add, total := step("names", workers[0], keepNames), step("add", workers[1], sendName), step("total", workers[1], sendName)
	names.Serves = []int{7000}
	add.Services, add.Array = []string{"names:7000"}, fmt.Sprint("1-", serviceUsers)
	total.Services, total.Needs = add.Services, []string{"add"}
	job, err := d.Client.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{names, add, total}})
	if err != nil {
		return "", nil, err
	}
	err = cluster.Until(ctx, "half of the users of job "+job.ID, func(ctx context.Context) error {
		now, err := d.Client.Job(ctx, job.ID)
		if err != nil {
			return err
		}
		if leader = d.Lab.Look(ctx).Leader; leader == nil || now.Tasks.Succeeded < serviceUsers/2 {
			return fmt.Errorf("its steps are %+v", now.Steps)
		}
		return nil
	})
	return job.ID, leader, err
}

// judgeUsers notes a job that has succeeded although its users did not all reach one instance, once each.
func (d *Drill) judgeUsers(ctx context.Context, job string) error {
	var responses []string
	for task, err := range d.Client.JobLogs(ctx, job, "") {
		switch {
		case err != nil:
			return err
		case task.Step == "names":
		case task.Stdout == nil:
			return fmt.Errorf("the output of task %s is missing", task.ID)
		default:
			responses = append(responses, *task.Stdout)
		}
	}
	if wrong := judgeResponses(responses, serviceUsers); wrong != "" {
		d.wrong = append(d.wrong, "job "+job+" has succeeded, but "+wrong)
	}
	return nil
}

// judgeResponses returns the fault in what so many users, and then the total, got from keepNames, or "".
func judgeResponses(responses []string, users int) string {
	if len(responses) != users+1 {
		return fmt.Sprintf("it has %d results, want %d", len(responses), users+1)
	}
	instance, count, _ := strings.Cut(strings.TrimSpace(responses[users]), " ")
	for _, response := range responses {
		if !strings.HasPrefix(response, instance+" ") {
			return fmt.Sprintf("one user got %q, and the last reached attempt %s", response, instance)
		}
	}
	if count != strconv.Itoa(users) {
		return fmt.Sprintf("its service has counted %s users, want %d", count, users)
	}
	return ""
}
