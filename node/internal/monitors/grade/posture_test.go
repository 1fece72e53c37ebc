package grade_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/node/internal/monitors/grade"
)

func TestCertificatesWaitForANewNodesReport(t *testing.T) {
	suite.Mark(t, suite.Cluster, suite.RaceIfFull)
	t.Parallel()
	run := grade.Feature.Of(startCluster(t, 1).host).StartRun(t)
	reportsAfter := func(requests int) grade.Weakness {
		return after("GET /v1/ca$", func(r *http.Response) {
			defer r.Body.Close()
			var ca client.CAStatus
			ok(json.NewDecoder(r.Body).Decode(&ca))
			ca.Nodes = []client.NodeCertificate{{Name: "new"}}
			if requests--; requests < 0 {
				ca.Nodes[0].ExpiresAt = &ca.Current.ExpiresAt
			}
			r.Body = io.NopCloser(bytes.NewReader(must(json.Marshal(ca))))
		})
	}
	if got := run("certificates", reportsAfter(3)); got.Status != client.CheckPassed {
		t.Errorf("with a late report: %+v", got)
	}
	if got := run("certificates", reportsAfter(1000)); !strings.Contains(got.Evidence, "node new was not reported") {
		t.Errorf("without a report: %+v", got)
	}
}
