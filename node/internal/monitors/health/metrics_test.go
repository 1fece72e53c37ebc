package health

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/fsm"
)

const rulesFile = "../../../../docs/deploy/prometheus-rules.yml"

var metricName = regexp.MustCompile(`holdfast_[a-z_]+`)

func TestRulesAndManualMatchTheMetrics(t *testing.T) {
	read := func(file string) []string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return metricName.FindAllString(string(text), -1)
	}
	var exported []string
	for _, d := range descriptions {
		exported = append(exported, metricName.FindString(d.String()))
	}
	for _, name := range read(rulesFile) {
		if !slices.Contains(exported, name) {
			t.Errorf("a rule uses %s, which does not exist", name)
		}
	}
	manual := read("../../../../docs/operate/metrics.md")
	for _, name := range exported {
		if !slices.Contains(manual, name) {
			t.Errorf("docs/operate/metrics.md lacks %s", name)
		}
	}
}

func TestMetrics(t *testing.T) {
	f := healthy()
	f.status.Queued = 12
	f.backup.Content = "s3"
	f.nodes[0].disk = fsm.NodeDisk{TotalBytes: 100, FreeBytes: 40}
	f.nodes[1].disk = fsm.NodeDisk{TotalBytes: 100, FreeBytes: 50}
	f.nodes[1].Name = "a"
	for _, age := range []time.Duration{90 * time.Second, time.Second} {
		w := testWorkspace("team", fmt.Sprint(age))
		w.Run = &fsm.TaskView{State: fsm.Running}
		w.unsavedSince = testNow.Add(-age)
		f.workspaces = append(f.workspaces, w)
	}
	got := map[string]float64{}
	set := func(d *prometheus.Desc, value float64, labels ...string) {
		key := strings.Join(append([]string{metricName.FindString(d.String())}, labels...), " ")
		if _, repeated := got[key]; repeated {
			t.Errorf("%s appears twice, which fails a scrape", key)
		}
		got[key] = value
	}
	f.clusterMetrics(set)
	f.backupMetrics(set)
	f.nodeMetrics(set)
	f.workspaceMetrics(set)
	for key, want := range map[string]float64{
		"holdfast_cluster_tasks queued":                          12,
		"holdfast_cluster_failure_tolerance":                     1,
		"holdfast_backup_last_success_timestamp_seconds state":   float64(anHourAgo.Unix()),
		"holdfast_backup_last_success_timestamp_seconds content": 0,
		"holdfast_node_disk_free_bytes a":                        40,
		"holdfast_node_disk_free_bytes b":                        50,
		"holdfast_workspaces running":                            2,
		"holdfast_workspaces stopped":                            1,
		"holdfast_workspace_unsaved_age_seconds running":         90,
		"holdfast_workspace_unsaved_age_seconds stopped":         0,
	} {
		if value, ok := got[key]; !ok || value != want {
			t.Errorf("%s is %v (present: %v), want %v", key, value, ok, want)
		}
	}
}
