//go:build interop

package featuretest

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"holdfast/client"
	"holdfast/internal/backup"
	"holdfast/internal/bucket"
	"holdfast/node/nodetest"
)

func seaweedConfig(s3 *minio.Client) bucket.Config {
	return bucket.Config{URL: s3.EndpointURL().String(), Name: "work", AccessKey: "access", SecretKey: "secret-key"}
}

// guards P15
func TestInteropRestoreDrill(t *testing.T) {
	t.Parallel()
	restoreDrill(t, seaweedConfig(blobSeaweed(t)))
}

func TestInteropBackupRepair(t *testing.T) {
	t.Parallel()
	repairDrill(t, seaweedConfig(blobSeaweed(t)))
}

// largeState is a backup.Source without chunks.
type largeState struct {
	backup.Source
	data []byte
}

func (s largeState) SaveState(_ context.Context, w io.Writer) ([]client.StoredChunk, error) {
	_, err := w.Write(s.data)
	return nil, err
}

func TestInteropBackupInSeveralParts(t *testing.T) {
	t.Parallel()
	b := accessMust(bucket.Open(seaweedConfig(blobSeaweed(t))))(t)
	defer b.Close()
	_, key := backupKey(t)
	loc, source := backup.Bucket(b, "large"), largeState{data: blobData(3, 40<<20)}
	accessMust(backup.Create(t.Context(), loc, key, source, backup.Options{}))(t)
	state := backupLoad(t, loc, key).State
	accessMust(state.Seek(0, io.SeekStart))(t)
	if got := accessMust(io.ReadAll(state))(t); !bytes.Equal(got, source.data) {
		t.Errorf("read back %d of %d bytes", len(got), len(source.data))
	}
}

func TestInteropSnapshotWhoseContentWasCollected(t *testing.T) {
	t.Parallel()
	p, _ := startProduction(t, seaweedConfig(blobSeaweed(t)), 1)
	b := backupLoad(t, p.location, p.key)
	p.destroy(t, "holdfast/")
	n := nodetest.Start(t, 1)[0]
	accessMust(n.Admin.SnapshotRestore(t.Context(), b.State))(t)
	time.Sleep(time.Minute) // in which the content might still arrive
	awaitAlertOf(t, n, "storage.lost")
	awaitBackups(t, n, func(s client.BackupStatus) bool { return s.BorrowedChunks == b.Chunks })

	takeOver(t, n)
	backupRestoreContent(t, b, n.Admin)
	awaitBackups(t, n, func(s client.BackupStatus) bool { return s.BorrowedChunks == 0 })
	blobExpect(t, n.Admin, p.file, p.data)
	if objects := p.objects(t, "holdfast/"); len(objects) != b.Chunks {
		t.Errorf("the bucket has %v", objects)
	}
}

// The outage is longer than one call from a worker waits.
func TestInteropOutputsOutlastAnOutage(t *testing.T) {
	t.Parallel()
	const outage = 130 * time.Second
	s3 := blobSeaweed(t)
	var down atomic.Bool
	proxy := httputil.NewSingleHostReverseProxy(s3.EndpointURL())
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(gateway.Close)
	config := seaweedConfig(s3)
	config.URL = gateway.URL

	servers := map[string]*nodetest.Node{"bucket": secretCluster(t, 1)[0], "server": secretCluster(t, 1)[0]}
	useBucket(t, servers["bucket"], "storage.s3", config)
	down.Store(true)
	tasks := map[string]string{}
	for name, n := range servers {
		nodetest.StartWorker(t, n)
		tasks[name] = accessMust(n.Admin.Submit(t.Context(), client.TaskSpec{
			Command: []string{"sh", "-c", "echo started; sleep 10; printf kept >out"}, Outputs: []string{"out"},
			LostAfter: client.Duration(2 * time.Hour), Constraints: nodetest.OnWorkers(),
		}))(t).ID
		nodetest.Eventually(t, func() error {
			log, err := blobRead(n.Admin.Output(t.Context(), tasks[name], client.OutputOptions{}))
			if !strings.Contains(string(log), "started") {
				return fmt.Errorf("the task has not started: %v", err)
			}
			return nil
		})
		if name == "server" {
			n.Stop(t)
		}
	}
	time.Sleep(outage)
	down.Store(false)
	servers["server"].Restart(t)

	for name, n := range servers {
		var task *client.Task
		nodetest.Eventually(t, func() (err error) {
			if task, err = n.Admin.Get(t.Context(), tasks[name]); err == nil && task.State != "succeeded" {
				err = fmt.Errorf("%+v", task)
			}
			return err
		})
		if task.Attempt != 1 {
			t.Errorf("after an outage of the %s, the task took %d attempts", name, task.Attempt)
		}
		blobExpectOutput(t, n.Admin, task.ID, []byte("kept"))
	}
}
