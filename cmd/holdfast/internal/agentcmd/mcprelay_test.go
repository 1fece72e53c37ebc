package agentcmd

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
)

// slowMCPServer responds after two progress intervals.
type slowMCPServer struct{}

func (slowMCPServer) RoundTrip(*http.Request) (*http.Response, error) {
	<-time.After(2*mcpProgressInterval + time.Second)
	body := io.NopCloser(strings.NewReader(`{"id":1}`))
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: body}, nil
}

func TestMCPRelayProgress(t *testing.T) {
	const progress = `{"jsonrpc":"2.0","method":"notifications/progress","params":`
	for meta, want := range map[string]string{
		`{"progressToken":"a"}`:  progress + `{"progress":5,"progressToken":"a"}}` + "\n" + progress + `{"progress":10,"progressToken":"a"}}` + "\n",
		`{"progressToken":0}`:    progress + `{"progress":5,"progressToken":0}}` + "\n" + progress + `{"progress":10,"progressToken":0}}` + "\n",
		`{"progressToken":null}`: "",
		`{}`:                     "",
	} {
		synctest.Test(t, func(t *testing.T) {
			cl, err := client.NewWithTransport(client.Config{Addrs: []string{"server.test:1"}}, slowMCPServer{})
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			var out strings.Builder
			err = relayMCP(t.Context(), cl, strings.NewReader(`{"id":1,"method":"tools/call","params":{"_meta":`+meta+`}}`), &out)
			if err != nil || out.String() != want+`{"id":1}`+"\n" {
				t.Errorf("with %s: %v\n%s", meta, err, &out)
			}
		})
	}
}
