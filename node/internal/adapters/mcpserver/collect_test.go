package mcpserver

import (
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/node/internal/lib/inprocess"
)

func TestCursorsReachEachSuccessfulItemOnce(t *testing.T) {
	var list client.JobTaskList // all outputs have expired, so each item that is tried gets a warning
	for i, state := range []string{"succeeded", "failed", "succeeded", "cancelled", "running", "succeeded"} {
		list.Tasks = append(list.Tasks, client.JobTask{ID: "t" + strconv.Itoa(i), Index: new(int64(i + 1)), Line: "x", State: state})
	}
	api, err := client.NewWithTransport(client.Config{Addrs: []string{"this-server:0"}}, inprocess.Transport(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(list)
	}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(api.Close)
	for _, want := range []struct {
		from       int64
		item, next string
	}{{0, "0001-x", "3"}, {3, "0003-x", "6"}, {6, "0006-x", ""}} {
		c := collector{call: &call{Client: api}} // its time is up, so it tries one item
		c.earlier.names = map[string]bool{"0001-x": true}
		if err := c.copyItems(t.Context(), "j1", want.from); err != nil {
			t.Fatal(err)
		}
		named := strings.Contains(strings.Join(c.Warnings, " "), want.item)
		if !named || !c.failed || c.ItemsCopied != 0 || c.NextCursor != want.next {
			t.Errorf("from %d: got %+v, failed %t", want.from, c.collectReport, c.failed)
		}
		if warning := c.earlier.warning(false); want.from > 0 && warning != "" {
			t.Errorf("from %d: it warns of what it has copied itself: %s", want.from, warning)
		}
	}
}
