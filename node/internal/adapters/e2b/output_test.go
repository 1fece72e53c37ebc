package e2b

import (
	"encoding/json"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
	"holdfast/node/internal/lib/inprocess"
)

func TestUnreadOutputHoldsUpItsProcessOnlyForAWhile(t *testing.T) {
	for dropped, want := range map[int64]error{0: nil, 100: errUnread} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var held time.Duration
			api, err := client.NewWithTransport(client.Config{Addrs: []string{"this-server:0"}}, inprocess.Transport(func(w http.ResponseWriter, r *http.Request) {
				lines := json.NewEncoder(w)
				switch r.URL.Query().Get("offset") {
				case "0":
					_ = lines.Encode(client.ProcessOutput{Stdout: []byte("a"), Offset: 1})
					<-r.Context().Done()
					held = time.Since(began)
				case "1":
					_ = lines.Encode(client.ProcessOutput{Stdout: []byte("b"), Dropped: dropped, Offset: 2 + dropped})
					_ = lines.Encode(client.ProcessOutput{End: true, Result: &client.ExecResult{ExitCode: 3}})
				default:
					w.WriteHeader(http.StatusBadRequest)
				}
			}))
			if err != nil {
				t.Fatal(err)
			}
			defer api.Close()
			messages := 0
			stdout := output{"stdout", func(object) error {
				time.Sleep(time.Until(began.Add(time.Hour))) // then the program reads
				messages++
				return nil
			}}
			c := &call{Request: Request{API: api, Credential: Credential{Sandbox: "box"}}}
			r, err := c.attach(t.Context(), "p", 0, stdout, output{"stderr", func(object) error { return nil }})
			if err != want || held != maxUnread {
				t.Fatalf("%d bytes dropped: got %v, and the process waited for %v", dropped, err, held)
			}
			if err == nil && (r.ExitCode != 3 || messages != 2) {
				t.Errorf("got %+v after %d messages", r, messages)
			}
		})
	}
}
