package health

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/work/pools"
	"holdfast/node/internal/work/waiting"
)

// scrapeTimeout leaves most of Prometheus' default of 10 s to the other collectors.
const scrapeTimeout = 3 * time.Second

var descriptions []*prometheus.Desc

func describe(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc(name, help, labels, nil)
	descriptions = append(descriptions, d)
	return d
}

// No label names a tenant's object: any cluster-wide viewer may read the metrics.
var (
	problemDesc        = describe("holdfast_cluster_problem", "1 while the cluster's status lists this problem.", "code", "severity")
	toleranceDesc      = describe("holdfast_cluster_failure_tolerance", "Voters that may fail before writes stop or stored files become unavailable.")
	votersDesc         = describe("holdfast_cluster_voters", "Voters in the Raft group, healthy or not.")
	tasksDesc          = describe("holdfast_cluster_tasks", "Tasks that are queued or running.", "state")
	waitingDesc        = describe("holdfast_cluster_queued_tasks", "Queued tasks by the reason for which they wait.", "reason")
	preemptionsDesc    = describe("holdfast_cluster_preemptions_total", "Attempts that were stopped for other work.")
	preemptedTimeDesc  = describe("holdfast_cluster_preemption_lost_seconds_total", "The part of their time that no checkpoint has kept.")
	queueLimitDesc     = describe("holdfast_cluster_queue_limit", "Queued tasks at which submissions are refused.")
	backupDesc         = describe("holdfast_backup_last_success_timestamp_seconds", "When the last good backup was made; 0 if a scheduled kind has none yet.", "kind")
	backupIntervalDesc = describe("holdfast_backup_interval_seconds", "Time between scheduled backups; 0 if there are none.")
	diskFreeDesc       = describe("holdfast_node_disk_free_bytes", "Free space for a node's data directory, including its caches.", "node")
	diskSizeDesc       = describe("holdfast_node_disk_size_bytes", "Size of the file system with a node's data directory.", "node")
	devicesDesc        = describe("holdfast_node_devices", "Units of a kind of device that a node offers.", "node", "kind")
	usedDevicesDesc    = describe("holdfast_node_devices_used", "Those of them that attempts hold.", "node", "kind")
	workspacesDesc     = describe("holdfast_workspaces", "Workspaces by phase.", "phase")
	asleepDesc         = describe("holdfast_workspaces_asleep", "Stopped workspaces whose processes carry on at their next use.")
	unsavedDesc        = describe("holdfast_workspace_unsaved_age_seconds", "Age of the oldest unsaved change among the workspaces in a phase.", "phase")
)

// collector derives the metrics at each scrape, from the same facts as the status.
type collector struct{ *Service }

// Describe implements prometheus.Collector.
func (collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range descriptions {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	status, err := c.Cluster(ctx)
	cluster, known := c.host.State.Cluster()
	if err != nil || !known {
		return // this server has not received the state yet
	}
	f := c.gather(ctx, status)
	c.askAges(ctx, f.workspaces, func(workspaceFacts) bool { return true })
	set := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	set(queueLimitDesc, float64(cluster.Settings.QueueBound))
	preempted := c.host.State.Counts().Preemptions
	out <- prometheus.MustNewConstMetric(preemptionsDesc, prometheus.CounterValue, float64(preempted.Count))
	out <- prometheus.MustNewConstMetric(preemptedTimeDesc, prometheus.CounterValue, preempted.LostSeconds())
	f.clusterMetrics(set)
	f.backupMetrics(set)
	f.nodeMetrics(set)
	f.workspaceMetrics(set)
	demandMetrics(pools.Demand(c.host.State, c.host.Now()), set)
	poolMetrics(pools.All(c.host.State), f.nodes, set)
	queued := waiting.CountQueued(ctx, c.host)
	for _, code := range client.WaitCodes {
		set(waitingDesc, float64(queued[code]), code)
	}
}

type setGauge func(d *prometheus.Desc, value float64, labels ...string)

func (f *facts) clusterMetrics(set setGauge) {
	found := f.problems(Viewer{})
	for _, c := range allChecks() {
		value := 0.0
		if slices.ContainsFunc(found, func(p client.ClusterProblem) bool { return p.Code == c.code }) {
			value = 1
		}
		set(problemDesc, value, c.code, c.severity)
	}
	set(votersDesc, float64(f.voters()))
	set(toleranceDesc, float64(f.status.Tolerates))
	set(tasksDesc, float64(f.status.Queued), "queued")
	set(tasksDesc, float64(f.status.Running), "running")
}

func (f *facts) backupMetrics(set setGauge) {
	set(backupIntervalDesc, time.Duration(f.backup.Interval).Seconds())
	last := func(kind string, at *time.Time, scheduled bool) {
		if at != nil {
			set(backupDesc, float64(at.Unix()), kind)
		} else if scheduled {
			set(backupDesc, 0, kind)
		}
	}
	last("state", f.backup.LastAt, f.backup.Interval > 0)
	if f.backup.Content != "" || f.backup.Interval == 0 { // a manual one must not look like a late one
		last("content", f.backup.LastContentAt, f.backup.Interval > 0)
	}
}

func (f *facts) nodeMetrics(set setGauge) {
	previous := ""
	for _, n := range f.nodes {
		if n.Lost {
			continue
		}
		label := n.name()
		if label == previous { // two nodes may share a name, and a duplicate fails the scrape
			label = string(n.ID)
		}
		previous = n.name()
		if n.disk.TotalBytes > 0 {
			set(diskFreeDesc, float64(n.disk.FreeBytes), label)
			set(diskSizeDesc, float64(n.disk.TotalBytes), label)
		}
		for kind := range n.Devices.Total.Max(n.Devices.Used.Units).WithoutModels().All() {
			set(devicesDesc, float64(n.Devices.Total.Count(kind)), label, kind)
			set(usedDevicesDesc, float64(n.Devices.Used.Units.Count(kind)), label, kind)
		}
	}
}

func (f *facts) workspaceMetrics(set setGauge) {
	counts := map[fsm.WorkspacePhase]int{}
	ages := map[fsm.WorkspacePhase]time.Duration{}
	asleep := 0
	for _, w := range f.workspaces {
		if w.Asleep() {
			asleep++
		}
		phase := w.Phase()
		counts[phase]++
		if !w.unsavedSince.IsZero() {
			ages[phase] = max(ages[phase], f.now.Sub(w.unsavedSince))
		}
	}
	set(asleepDesc, float64(asleep))
	for _, phase := range fsm.WorkspacePhases {
		set(workspacesDesc, float64(counts[phase]), string(phase))
		set(unsavedDesc, ages[phase].Seconds(), string(phase))
	}
}
