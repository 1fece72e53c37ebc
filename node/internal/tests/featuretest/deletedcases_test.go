package featuretest

import (
	"bytes"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node/nodetest"
)

// This file has the cases of TestDeletedNamespaceLeavesNoMarker. A new table, a new entry of the
// data directory, or a new package that writes there needs one. So does a new kind of cache.

// storeCase says what a store holds of a namespace.
type storeCase struct {
	// way names the storageWay that puts something there. All of that must go.
	way string
	// without says instead why no way does. The store must still lack the marker.
	without string
	// keeps says instead why the store may keep the marker.
	keeps string
}

var (
	ofTheCluster = storeCase{without: "it describes the cluster, its nodes or its users"}
	whileRunning = storeCase{without: "its rows last only while work waits or runs"}
	onlyGVisor   = storeCase{without: "it needs gVisor; see TestGVisorMemoryIsInBackups"}
	forAdmins    = storeCase{keeps: "a record for the cluster's admins, with its own retention"}
)

// tableCases is keyed by the names of the replicated tables.
var tableCases = map[string]storeCase{
	"namespaces": {way: "access"}, "tokens": {way: "access"}, "token_origins": {way: "access"}, "bindings": {way: "access"},
	"former_owners":      {without: "a deleted namespace's tokens leave no rows; see TestFormerOwnersGoWithTheirNamespace"},
	"suspensions":        {without: "a row goes with its key; see TestSuspensionGoesWithItsKey"},
	"refused_identities": {without: "users belong to no namespace"},
	"past_tokens":        {without: "its hashes are for the restore of a deleted namespace"},
	"past_users":         {without: "users belong to no namespace"},
	"secrets":            {way: "secret"}, "secret_totals": {way: "secret"},
	"blobs": {way: "upload"}, "blob_usage": {way: "upload"}, "prunings": {way: "pruning"},
	"tasks": {way: "job"}, "jobs": {way: "job"}, "job_tasks": {way: "job"}, "task_files": {way: "job"}, "ledger": {way: "job"},
	"archive_segments": {way: "archive"}, "failing_owners": {way: "failure"}, "schedules": {way: "schedule"},
	"images": {way: "imported image"}, "former_images": {way: "imported image"}, "volumes": {way: "volume"},
	"workspaces": {way: "workspace"}, "workspace_states": {way: "workspace"}, "workspace_saves": {way: "workspace"},
	"workspace_ends": {way: "workspace"}, "templates": {way: "workspace"}, "preview_revocations": {way: "workspace"},

	"recalls": whileRunning, "tried_nodes": whileRunning, "claims": whileRunning, "refused_services": whileRunning,
	"preemptors":      {without: "it needs a full cluster, and has only names of principals; dropRowsOf deletes it"},
	"unfinished jobs": whileRunning, "worker_attempts": whileRunning, "volume_pins": whileRunning, "volume_waiters": whileRunning,
	"unfinished_uploads": {way: "bucket outputs"},
	"lifecycle_events":   whileRunning, "memory_images": onlyGVisor, "memory_volumes": onlyGVisor,
	"workspace_header_rules": {without: "its rows go with their workspace; see TestE2BRulesAddHeaders"},
	"task_commands":          {without: "its rows go with their tasks; see TestCommandRecordGoesWithItsTask"},
	"gang_runs":              {without: "its rows go with their tasks, and have no names; see TestGangRunGoesWithItsTask"},
	"srun_steps":             {without: "its rows go with their job; see TestSrunStepsFollowTheLatestRun"},
	"srun_step_totals":       {without: "its row goes with the last of srun_steps; see TestSrunStepsFollowTheLatestRun"},
	"process_results":        {without: "its rows go with their workspace; see TestProcessResultsOutlastRestartsButNotTheirWorkspace"},
	"hidden_dirs":            {without: "its rows go with their job or task; see TestHiddenDirsPassToChildrenAndLaterAttempts"},
	"lingering_attempts":     {without: "its rows last only while an attempt may run, and have no names"},
	"held_units":             whileRunning,
	"failing_units":          {without: "it needs devices; see TestFailingUnitsGoWithTheirNamespace"},
	"held_work":              {without: "it needs a restore, and its rows go with their work; see TestHoldsGoWithTheirWork"},
	"restoration":            ofTheCluster,
	"pending_namespaces":     {without: "its row goes when its namespace is created; see TestPendingNamespacePassesNoFilesOn"},
	"restore_parts":          {without: "its rows last only while a restore is proposed"},
	"awaited_chunks":         {without: "it needs a restore"},
	"token_usage":            {without: "it is written once a minute; see TestDeletedNamespaceLeavesNothing"},
	"alerts":                 forAdmins, "settings_history": forAdmins, "policy_history": forAdmins,

	"agent_programs": ofTheCluster, "archiver": ofTheCluster, "backup_faults": ofTheCluster, "blob_keys": ofTheCluster,
	"ca_rotation": ofTheCluster, "checkpoints": ofTheCluster, "clock": ofTheCluster, "grades": ofTheCluster,
	"host_keys": ofTheCluster, "inherited_settings": ofTheCluster, "job_ledger": ofTheCluster, "key_status": ofTheCluster,
	"keyring": ofTheCluster, "lockouts": ofTheCluster, "node_disks": ofTheCluster, "node_notes": ofTheCluster, "drain_windows": ofTheCluster,
	"successions":    ofTheCluster,
	"redeemed_codes": ofTheCluster, "repeated_losses": ofTheCluster, "roles": ofTheCluster, "sessions": ofTheCluster,
	"pools": ofTheCluster, "settings": ofTheCluster, "users": ofTheCluster, "worker_nodes": ofTheCluster,
	"meta": ofTheCluster, "nodes": ofTheCluster, "removed nodes": ofTheCluster,
	"requests": {without: "the results of recent commands, which expire"},
}

var untilCompacted = storeCase{without: "Raft's history is encrypted, no request reads it, and later snapshots replace it"}

// fileCases is keyed by the entries of the data directory, as in docs/internals/formats.md.
var fileCases = map[string]storeCase{
	"outputs": {way: "job"}, "blobs": {way: "upload"}, "blob-cache": {way: "upload"}, "workspaces": {way: "URL"},
	"images": {way: "registry image"}, "image-downloads": {way: "registry image"},

	"results":      {without: "it exists only until a leader has the results; see TestResultOutlastsAPowerDown"},
	"result-parts": {without: "its files go with those results; see TestFilesOutlastTheirWorker"},

	"memory": onlyGVisor, "audit": forAdmins, "events": forAdmins, "backups": forAdmins,
	"log.db": untilCompacted, "log.journal": untilCompacted, "snapshots": untilCompacted,

	"store.key": ofTheCluster, "node.key": ofTheCluster, "keys.sealed": ofTheCluster, "trust.json": ofTheCluster,
	"node.crt": ofTheCluster, "ca.crt": ofTheCluster, "identity": ofTheCluster, "lock": ofTheCluster, "log.reserve": ofTheCluster,
	"log.tail": ofTheCluster, "agents": ofTheCluster, "removed": ofTheCluster, "backups.mounted": ofTheCluster,
	"backups-content.mounted": ofTheCluster, "hold-feature-level": ofTheCluster, "deploy-drained": ofTheCluster,
	"deploy-succeeding": ofTheCluster, "replaced": ofTheCluster, "predecessor-uids": ofTheCluster, "predecessor-namespaces": ofTheCluster,
	"deploy-unverified": ofTheCluster, "quarantined": ofTheCluster, "join.lock": ofTheCluster, "peers.json": ofTheCluster, "removed-servers": ofTheCluster,
	"config.yaml": ofTheCluster, "copying-files": ofTheCluster, "holdfast.sock": ofTheCluster, "uid-holders.json": ofTheCluster,
	"mount-points": ofTheCluster,
}

// dataDirUsers has, for each package of node/internal that uses Host.DataDir, the entries that it writes.
var dataDirUsers = map[string][]string{
	"backups": {"backups", "backups.mounted", "backups-content.mounted"}, "blobs": {"blobs", "blob-cache"}, "events": {"events"},
	"images": {"images", "image-downloads"}, "workcopy": {"workspaces"}, "workspace": {"agents", "memory"},
	"hostgroups": {"uid-holders.json"},
	"hostmounts": {"mount-points"},
	"grade":      nil, // a temporary CA
	"programs":   nil, // it only leaves the directory out of a digest
	"workdir":    nil, // files without a name
}

// storageWay has a tenant store the marker. It notes what a namesake should try, and what must be deleted first.
type storageWay struct {
	name  string
	store func(t *testing.T, x *markedTenant)
}

var storageWays = []storageWay{
	{"access", func(t *testing.T, x *markedTenant) {
		x.create(t)
		accessToken(t, x.Client, client.TokenRequest{Name: marker, Role: "viewer", Namespace: markedNamespace})
		accessMust(x.rig.Admin.Bind(t.Context(), client.Binding{Subject: "token:" + x.outsider, Role: "viewer", Namespace: markedNamespace}))(t)
	}},
	{"pruning", func(t *testing.T, x *markedTenant) {
		accessMust(x.PruneStorage(t.Context(), time.Hour))(t)
	}},
	{"secret", func(t *testing.T, x *markedTenant) {
		x.setSecret(t, marker, client.SecretValue{Value: marker})
		x.readEverywhere(t, client.TaskSpec{Command: mcpShell("echo $KEY"), UseSecrets: []client.SecretRef{{Name: marker, Env: "KEY"}}})
	}},
	{"upload", func(t *testing.T, x *markedTenant) {
		for _, size := range []int{100_000, 9 << 20} { // copied, and shared
			upload, _ := blobUpload(t, x.Client, append([]byte(marker), make([]byte, size)...))
			x.ids = append(x.ids, upload.Digest)
			x.readEverywhere(t, client.TaskSpec{Command: mcpShell("head -c 99 in"), Inputs: []client.Input{{Name: "in", Blob: upload.Digest}}})
		}
	}},
	{"archive", func(t *testing.T, x *markedTenant) {
		flood := resultsFlood(2 * markedFinishedKept)
		flood.Command = []string{"echo", marker}
		flood.Constraints = []client.Constraint{{Key: "none", Op: "exists"}}
		resultsJob(t, x.Client, flood, "failed")
		resultsAwaitListed(t, x.Client, markedFinishedKept)
	}},
	{"job", func(t *testing.T, x *markedTenant) {
		for _, place := range markedPlaces {
			step := client.StepSpec{Lines: []string{marker}, TaskSpec: client.TaskSpec{
				Command: mcpShell("seq 5000; echo $HOLDFAST_ARRAY_LINE | tee out /scratch/kept"), Outputs: []string{"out"},
				Scratch: &client.Scratch{Target: "/scratch", Bytes: 1 << 20, Keep: true}, Constraints: markedPlace(place),
			}}
			job := resultsJob(t, x.Client, step, "succeeded")
			x.ids = append(x.ids, job.ID)
			for task, err := range x.JobTasks(t.Context(), job.ID) {
				secretOK(t, err)
				x.ids = append(x.ids, task.ID, accessMust(x.Outputs(t.Context(), task.ID))(t)[task.ID].Digest)
				x.readEverywhere(t, client.TaskSpec{Command: mcpShell("cat in/out"), Inputs: []client.Input{{Name: "in", Task: task.ID}}})
			}
			x.attempts = append(x.attempts, func(c *client.Client) error {
				_, err := c.SubmitJob(t.Context(), client.JobSpec{Reuse: job.ID, Steps: []client.StepSpec{step}})
				return err
			})
		}
	}},
	{"pack", func(t *testing.T, x *markedTenant) {
		step := packedStep("out", "echo "+marker+" $HOLDFAST_TASK_ID >out")
		step.Lines = step.Lines[:4]
		var task string
		nodetest.Eventually(t, func() error { // on a busy machine, tasks can end too far apart
			for listed, err := range x.JobOutputs(t.Context(), resultsJob(t, x.Client, step, "succeeded").ID, "out") {
				secretOK(t, err)
				if b, _ := fsm.Blobs.Get(secretHost(x.rig.Node).State, markedNamespace+"/"+listed.Outputs.Digest); b.Pack != "" {
					task = listed.ID
					x.ids = append(x.ids, task, b.Digest, b.Pack)
					return nil
				}
			}
			return errors.New("nothing was packed")
		})
		x.readEverywhere(t, client.TaskSpec{Command: mcpShell("cat out"), Inputs: []client.Input{{Task: task}}})
	}},
	{"failure", func(t *testing.T, x *markedTenant) {
		blobRun(t, x.Client, "false", client.TaskSpec{}, "failed")
	}},
	{"schedule", func(t *testing.T, x *markedTenant) {
		job := client.JobSpec{Steps: []client.StepSpec{{TaskSpec: client.TaskSpec{Command: []string{"echo", marker}}}}}
		accessMust(x.CreateSchedule(t.Context(), client.ScheduleSpec{Name: marker, ScheduleRules: client.ScheduleRules{Cron: "@every 8760h"}, Job: job}))(t)
		x.deleteFirst(func() error { return x.DeleteSchedule(t.Context(), marker) })
	}},
	{"URL", func(t *testing.T, x *markedTenant) {
		b := newLabBucket(t, x.rig, map[string]string{"object": marker, "prefix/file": marker})
		secretOK(t, x.rig.Admin.DeleteSecret(t.Context(), "s3.lab")) // of the default namespace
		x.setSecret(t, "s3.lab", client.SecretValue{Value: "access:secret", S3Endpoint: "https://" + b.host})
		x.wrongSecrets["s3.lab"] = client.SecretValue{Value: "wrong:secret", S3Endpoint: "https://" + b.host}
		object := readingURLs("cat object", "s3://lab/object")
		object.Inputs[0].Version = fmt.Sprintf(`"%x"`, md5.Sum([]byte(marker)))
		x.readEverywhere(t, object)
		x.readEverywhere(t, readingURLs("cat prefix/file", "s3://lab/prefix/"))
	}},
	{"bucket outputs", func(t *testing.T, x *markedTenant) {
		ctx, results := t.Context(), &buckettest.Bucket{Name: "results", SecretKey: "secret"}
		endpoint := "https://" + x.rig.serve(t, "https", func(w http.ResponseWriter, r *http.Request) {
			if buckettest.IsPart(r) && strings.HasSuffix(r.URL.Path, "/held") {
				buckettest.Refuse(http.StatusBadGateway, "Away")(w, r)
				return
			}
			results.ServeHTTP(w, r)
		})
		x.setSecret(t, "s3.results", client.SecretValue{Value: "access:secret", S3Endpoint: endpoint})
		x.wrongSecrets["s3.results"] = client.SecretValue{Value: "access:wrong", S3Endpoint: endpoint}
		url := "s3://results/" + marker + "/"
		for _, size := range []int{100, 5 << 20} { // copied, and shared
			task := runToEnd(t, x.Client, writingTo(fmt.Sprint(url, size), fmt.Sprintf("yes %s | head -c %d >%[1]s", marker, size), marker))
			x.ids = append(x.ids, task.ID, accessMust(x.Outputs(ctx, task.ID))(t)[task.ID].Digest)
			x.readEverywhere(t, client.TaskSpec{Command: mcpShell("head -c 99 in/*"), Inputs: []client.Input{{Name: "in", Task: task.ID}}})
		}
		dated := client.JobSpec{Steps: []client.StepSpec{{TaskSpec: writingTo(url+"{date}", "true", marker)}}}
		accessMust(x.CreateSchedule(ctx, client.ScheduleSpec{Name: "dated", ScheduleRules: client.ScheduleRules{Cron: "@every 8760h"}, Job: dated}))(t)
		x.deleteFirst(func() error { return x.DeleteSchedule(ctx, "dated") })
		unfinished := awaitStoring(t, x.Client, writingTo(url, "echo "+marker+" >held", "held"), "status 502")
		x.deleteFirst(func() error {
			_, err := x.Cancel(ctx, unfinished.ID)
			return err
		})
	}},
	{"registry image", func(t *testing.T, x *markedTenant) {
		store := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
		host := x.rig.serve(t, "http", func(w http.ResponseWriter, r *http.Request) {
			if _, password, _ := r.BasicAuth(); password != "right" {
				w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			store.ServeHTTP(w, r)
		})
		blobSetting(t, x.rig.Node, "images.mirrors", map[string]string{"docker.io": "http://" + host})
		image := imageWithShell(t, runtime.GOARCH, marker, "app/"+marker)
		secretOK(t, remote.Push(accessMust(name.NewTag(host+"/library/private:1"))(t), image, remote.WithAuth(&authn.Basic{Username: "me", Password: "right"})))
		x.setSecret(t, "login", client.SecretValue{Value: "me:right"})
		x.wrongSecrets["login"] = client.SecretValue{Value: "me:wrong"}
		for _, reference := range []string{"private:1", "private@" + accessMust(image.Digest())(t).String()} {
			x.readEverywhere(t, client.TaskSpec{Image: reference, ImageSecret: "login"})
		}
	}},
	{"imported image", func(t *testing.T, x *markedTenant) { // after the mirror is set, which a namesake's task then asks
		for _, image := range []string{"deleted:1", marker + ":1"} {
			var archive bytes.Buffer
			secretOK(t, tarball.Write(accessMust(name.ParseReference(image))(t), imageWithShell(t, runtime.GOARCH, marker, "app/imported-"+marker), &archive))
			accessMust(x.ImportImage(t.Context(), image, bytes.NewReader(archive.Bytes()), nil))(t)
		}
		secretOK(t, x.DeleteImage(t.Context(), "deleted:1"))
		x.readEverywhere(t, client.TaskSpec{Image: marker + ":1"})
		x.deleteFirst(func() error { return x.DeleteImage(t.Context(), marker+":1") })
	}},
	{"volume", func(t *testing.T, x *markedTenant) {
		accessMust(x.CreateVolume(t.Context(), client.VolumeRequest{Name: marker}))(t)
		secretOK(t, x.WriteVolumeFile(t.Context(), marker, "notes", 0, blob.Bytes([]byte(marker))))
		for mode, script := range map[string]string{"rw": "cp /data/notes /data/copy; cat /data/copy", "ro": "cat /data/notes"} {
			x.readEverywhere(t, client.TaskSpec{Command: mcpShell(script), Volumes: []client.VolumeMount{{Name: marker, Target: "/data", Mode: mode}}})
		}
		x.deleteFirst(func() error { return x.DeleteVolume(t.Context(), marker) })
	}},
	{"workspace", func(t *testing.T, x *markedTenant) {
		ctx := t.Context()
		create := func(req client.WorkspaceRequest, place, script string) {
			req.Spec = &client.TaskSpec{Constraints: markedPlace(place)}
			accessMust(x.CreateWorkspace(ctx, req))(t)
			workspaceExpect(t, x.Client, req.Name, script, marker+"\n")
			x.deleteFirst(func() error { return x.DeleteWorkspace(ctx, req.Name) })
		}
		create(client.WorkspaceRequest{Name: marker}, markedPlaces[0], "echo "+marker+" | tee notes")
		secretOK(t, x.RevokePreviews(ctx, marker))
		save := accessMust(x.CreateWorkspaceSave(ctx, marker, client.WorkspaceSaveRequest{Name: marker}))(t)
		x.deleteFirst(func() error { return x.DeleteWorkspaceSave(ctx, marker) })
		create(client.WorkspaceRequest{Name: "fork", FromSave: marker}, markedPlaces[1], "cat notes")
		accessMust(x.CreateWorkspace(ctx, client.WorkspaceRequest{Name: "ended", Spec: &client.TaskSpec{}}))(t)
		secretOK(t, x.DeleteWorkspace(ctx, "ended"))
		accessMust(x.CreateTemplate(ctx, client.TemplateRequest{Name: marker, Save: marker}))(t)
		x.deleteFirst(func() error { return x.DeleteTemplate(ctx, marker) })
		x.ids = append(x.ids, save.Digest)
		for _, req := range []client.WorkspaceRequest{{From: marker}, {From: save.Digest}, {FromSave: marker}, {Template: marker}} {
			req.Name = "copy"
			x.attempts = append(x.attempts, func(c *client.Client) error {
				_, err := c.CreateWorkspace(ctx, req)
				return err
			})
		}
	}},
}

// markedTenant is the namespace that stores the marker.
type markedTenant struct {
	*client.Client
	rig      *egressRig
	token    string
	outsider string // the ID of a token from outside the namespace

	deletions    []func() error                // of what would keep the namespace from being deleted
	ids          []string                      // that a namesake puts into the paths of routes
	wrongSecrets map[string]client.SecretValue // that a namesake sets
	attempts     []func(*client.Client) error  // that must fail for a namesake
}

// create makes the namespace, or its namesake.
func (x *markedTenant) create(t *testing.T) {
	accessMust(x.rig.Admin.CreateNamespace(t.Context(), client.NamespaceRequest{Name: markedNamespace}))(t)
	x.token = accessToken(t, x.rig.Admin, client.TokenRequest{Role: "admin", Namespace: markedNamespace}).Secret
	x.Client = x.rig.Client(t, x.token)
}

func (x *markedTenant) deleteFirst(remove func() error) { x.deletions = append(x.deletions, remove) }

func (x *markedTenant) setSecret(t *testing.T, name string, value client.SecretValue) {
	accessMust(x.SetSecret(t.Context(), name, value))(t)
	x.deleteFirst(func() error { return x.DeleteSecret(t.Context(), name) })
}

// readEverywhere runs, on each node, a task that prints the marker. A namesake's must not.
func (x *markedTenant) readEverywhere(t *testing.T, spec client.TaskSpec) {
	t.Helper()
	for _, place := range markedPlaces {
		spec.Constraints = markedPlace(place)
		here := spec
		read := func(c *client.Client) error {
			out, err := storedRun(t, c, here)
			if err == nil && !strings.Contains(string(out), marker) {
				err = fmt.Errorf("it printed %.200q", out)
			}
			return err
		}
		if err := read(x.Client); err != nil {
			t.Fatalf("%v on the %s: %v", spec.Command, place, err)
		}
		x.attempts = append(x.attempts, read)
	}
}

var markedPlaces = []string{"server", "worker"}

func markedPlace(place string) []client.Constraint {
	return []client.Constraint{{Key: "place", Op: "in", Values: []string{place}}}
}

func (x *markedTenant) deleteNamespace(t *testing.T) {
	for i := len(x.deletions) - 1; i >= 0; i-- {
		secretOK(t, x.deletions[i]())
	}
	x.deletions = nil
	nodetest.Eventually(t, func() error { return x.rig.Admin.DeleteNamespace(t.Context(), markedNamespace) }) // once its workspaces have stopped
}
