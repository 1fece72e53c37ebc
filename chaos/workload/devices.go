package workload

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/cluster"
	"holdfast/client"
	"holdfast/internal/poll"
)

// DevicesNamespace keeps the tasks with devices out of the recorded history.
const DevicesNamespace = "chaos-devices"

const (
	unitsPerNode = 2
	// standInMajor is reserved for experiments, so no driver has it.
	standInMajor = 120
	// deviceTimeout bounds one submission, and the wait for the last task.
	deviceTimeout = 5 * time.Minute
	overlapsFile  = "overlaps"
)

// holdUnits locks a file for each unit in its sandbox, until its last process is gone. So the kernel
// tells whether two sandboxes ever have the same one. Its arguments are /dev, the ledger, and seconds.
const holdUnits = `trap '' TERM
descriptor=3
for unit in "$1"/unit-*; do
	unit=${unit##*/}
	eval "exec $descriptor>>'$2/$unit'" || exit 9
	flock -n -E 75 $descriptor
	case $? in
	0) echo "$unit" ;;
	75) echo "task $HOLDFAST_TASK_ID got $unit while another sandbox had it" >>"$2/` + overlapsFile + `"; exit 9 ;;
	*) exit 9 ;;
	esac
	descriptor=$((descriptor + 1))
done
sleep "$3"
`

// MakeStandIns makes device nodes without a driver in a new directory, and returns what each node is to offer.
func MakeStandIns(dir string, nodes int) (offers []string, err error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	minor := rand.Uint32N(1 << 19) // another run on this machine has its own
	for node := range nodes {
		prefix := filepath.Join(dir, fmt.Sprintf("unit-%d-", node+1))
		for unit := range unitsPerNode {
			minor++
			if err := unix.Mknod(fmt.Sprint(prefix, unit), unix.S_IFCHR|0o600, int(unix.Mkdev(standInMajor, minor))); err != nil {
				return nil, fmt.Errorf("make a stand-in for a device: %w", err)
			}
		}
		offers = append(offers, client.GPU+"="+prefix+"*")
	}
	return offers, nil
}

// DeviceTasks compete for the stand-ins. Some want two, and some are cancelled and outlast their
// grace period. Call Run once, then Verify.
type DeviceTasks struct {
	cl     *client.Client
	ledger *Ledger
	count  int
	period time.Duration

	tasks []deviceTask
	err   error // why Run has submitted fewer
}

type deviceTask struct {
	id        string
	units     int
	cancelled bool
}

// NewDeviceTasks prepares so many tasks for a period. It raises the cluster's rate limit, so it is
// only for throwaway clusters.
func NewDeviceTasks(ctx context.Context, cfg Config, count int, period time.Duration) (*DeviceTasks, error) {
	cl, err := cfg.newTenant(ctx, DevicesNamespace)
	if err != nil {
		return nil, err
	}
	return &DeviceTasks{cl: cl, ledger: cfg.Ledger, count: count, period: period}, nil
}

// newTenant creates a namespace and raises the rate limit.
func (cfg Config) newTenant(ctx context.Context, namespace string) (*client.Client, error) {
	cl, err := cfg.clientFor(namespace)
	if err != nil {
		return nil, err
	}
	if _, err = cl.CreateNamespace(ctx, client.NamespaceRequest{Name: namespace}); err == nil {
		_, err = cl.SetSetting(ctx, "rate_limit.general", 10000)
	}
	if err != nil {
		cl.Close()
		return nil, fmt.Errorf("prepare namespace %s: %w", namespace, err)
	}
	return cl, nil
}

// Close ends the connections to the cluster.
func (d *DeviceTasks) Close() { d.cl.Close() }

// Run submits the tasks evenly over the period, and any that are left when ctx ends at once.
func (d *DeviceTasks) Run(ctx context.Context) {
	calls, cancel := context.WithTimeout(context.WithoutCancel(ctx), d.period+deviceTimeout)
	defer cancel()
	var cancellations sync.WaitGroup
	defer cancellations.Wait()
	began := time.Now()
	for i := range d.count {
		select {
		case <-time.After(time.Until(began.Add(d.period * time.Duration(i) / time.Duration(d.count)))):
		case <-ctx.Done():
		}
		task := deviceTask{units: 1, cancelled: i%8 == 7}
		if i%5 == 4 {
			task.units = unitsPerNode
		}
		if task.id, d.err = d.submit(calls, i, task); d.err != nil {
			return
		}
		d.tasks = append(d.tasks, task)
		if task.cancelled {
			cancellations.Go(func() { d.cancelWhenRunning(calls, task.id) })
		}
	}
}

func (d *DeviceTasks) submit(ctx context.Context, i int, task deviceTask) (id string, err error) {
	seconds := "0.5"
	if task.cancelled {
		seconds = "3"
	}
	spec := client.TaskSpec{
		Command:   []string{"/bin/sh", "-c", holdUnits, "sh", "/dev", "/ledger", seconds},
		Devices:   client.Devices{client.GPU: int64(task.units)},
		Resources: client.Resources{CPUMillis: 100, MemoryBytes: 16 << 20, PIDs: 16},
		Timeouts:  client.Timeouts{Grace: client.Duration(stubbornGrace)},
	}
	d.ledger.grantRepeatable(&spec)
	err = cluster.Until(ctx, "a submission", func(ctx context.Context) error {
		submitted, err := d.cl.Submit(ctx, spec, client.IdempotencyKey(fmt.Sprint("device-", i)))
		if err == nil {
			id = submitted.ID
		}
		return err
	})
	return id, err
}

// cancelWhenRunning leaves a task that it cannot reach to end by itself.
func (d *DeviceTasks) cancelWhenRunning(ctx context.Context, id string) {
	_ = poll.Pace{Min: tick}.Until(ctx, func() error {
		task, err := d.cl.Get(ctx, id)
		if err == nil && task.Live == nil && !task.Terminal() {
			return errors.New("its command has not started")
		}
		if err == nil {
			_, err = d.cl.Cancel(ctx, id)
		}
		return err
	})
}

// DeviceResult is what became of the tasks with devices.
type DeviceResult struct {
	Succeeded, Cancelled int
	LostAttempts         int
	Violations           []string
}

// Verify waits for the tasks. An error means that it could not.
func (d *DeviceTasks) Verify(ctx context.Context) (result DeviceResult, err error) {
	ctx, cancel := context.WithTimeout(ctx, deviceTimeout)
	defer cancel()
	err = d.err
	for _, submitted := range d.tasks {
		var task *client.Task
		failed := cluster.Until(ctx, "task "+submitted.id, func(ctx context.Context) (err error) {
			task, err = d.cl.Wait(ctx, submitted.id)
			return err
		})
		if failed != nil {
			err = failed
			break
		}
		result.add(submitted, task)
	}
	overlaps, unread := d.ledger.overlaps()
	result.Violations = append(overlaps, result.Violations...)
	return result, errors.Join(err, unread)
}

func (r *DeviceResult) add(submitted deviceTask, task *client.Task) {
	r.LostAttempts += task.Lost
	switch {
	case task.State == "cancelled" && submitted.cancelled:
		r.Cancelled++
	case task.State != "succeeded":
		r.Violations = append(r.Violations, fmt.Sprintf("task %s with a device is %s: %+v", task.ID, task.State, task.Result))
	default:
		r.Succeeded++
		var named []string
		for _, name := range task.Result.Devices {
			named = append(named, path.Base(name))
		}
		slices.Sort(named)
		if seen := strings.Fields(task.Result.Tail); len(seen) != submitted.units || !slices.Equal(seen, named) {
			r.Violations = append(r.Violations, fmt.Sprintf("task %s asked for %d units and saw %v, and its result names %v", task.ID, submitted.units, seen, named))
		}
	}
}

// overlaps returns what holdUnits has recorded.
func (l *Ledger) overlaps() ([]string, error) {
	text, err := os.ReadFile(filepath.Join(l.dir, overlapsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' }), err
}
