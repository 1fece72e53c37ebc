package featuretest

import (
	"io"
	"net/http"
	"sync"
	"testing"

	"holdfast/client"
)

// On the native runtime no server survives, so a request that wakes a workspace finds its port closed.
func TestRequestWakesAWorkspace(t *testing.T) {
	t.Parallel()
	nodes := secretCluster(t, 2)
	c, ctx := nodes[0].Admin, t.Context()
	blobSetting(t, nodes[0], "previews.domain", "preview.test")
	_, err := c.CreateTemplate(ctx, client.TemplateRequest{Name: "site", AutoResume: true})
	secretOK(t, err)
	workspaceCreate(t, c, client.WorkspaceRequest{Name: "dev", Template: "site"})
	p, err := c.PreviewWorkspace(ctx, "dev", 3000, client.PreviewRequest{})
	secretOK(t, err)
	stop := func() {
		_, err := c.StopWorkspace(ctx, "dev")
		secretOK(t, err)
		_, err = nodes[1].Admin.Workspace(ctx, "dev") // its replica has caught up
		secretOK(t, err)
	}
	expect := func(state string) {
		t.Helper()
		if w, err := c.Workspace(ctx, "dev"); err != nil || w.State != state {
			t.Fatalf("%+v, %v; want it %s", w, err, state)
		}
	}
	visit := func(server int, want string) {
		text, _ := io.ReadAll(previewOpen(t, nodes[server], p.URL, client.PreviewTokenHeader, p.Token).Body)
		mcpContains(t, string(text), want)
	}

	stop()
	if resp := previewOpen(t, nodes[1], p.URL); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("without a token: %s", resp.Status)
	}
	expect("stopped")
	var visitors sync.WaitGroup
	for i := range 10 {
		visitors.Go(func() { visit(i%2, "nothing listens on port 3000") })
	}
	visitors.Wait()
	expect("running")

	fork, err := c.ForkWorkspace(ctx, "dev", client.WorkspaceFork{Name: "fork"})
	if err != nil || !fork.AutoResume {
		t.Errorf("its fork: %+v, %v", fork, err)
	}
	_, err = c.UpdateWorkspace(ctx, "dev", client.WorkspaceOptions{AutoResume: new(false)})
	secretOK(t, err)
	stop()
	visit(1, "the workspace is not running")
	expect("stopped")
}
