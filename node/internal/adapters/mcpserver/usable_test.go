package mcpserver

import (
	"reflect"
	"slices"
	"testing"
)

func lacksStatus(word string) bool { return word == "cluster_status" }

func TestUnusableAdviceIsDropped(t *testing.T) {
	for message, want := range map[string]string{
		"":                                     "",
		"it waits: see cluster_status":         "it waits",
		"It waits. Call cluster_status.":       "It waits.",
		"It waits; cluster_status helps. Go.":  "It waits. Go.",
		"Call cluster_status. It waits.":       "It waits.",
		"a (see cluster_status)\nb: get_task.": "b: get_task.",
	} {
		if got := adviceFilter(lacksStatus).text(message); got != want {
			t.Errorf("%q: got %q, want %q", message, got, want)
		}
	}
	for _, usersText := range []string{`no file "a: cluster_status \" b"`, "see /work/cluster_status, cluster_status.txt and 0001-cluster_status."} {
		if got := adviceFilter(lacksStatus).text(usersText); got != usersText {
			t.Errorf("%q became %q", usersText, got)
		}
	}
}

func TestOnlyAdviceIsFiltered(t *testing.T) {
	const text = "full: see cluster_status"
	var r progressReport
	r.Stdout, r.Message, r.Hints = text, text, []string{"Call cluster_status.", text}
	r.Items = []itemReport{{Item: text, Output: text, Message: text}}
	adviceFilter(lacksStatus).result(reflect.ValueOf(&r).Elem())
	if r.Stdout != text || r.Message != "full" || !slices.Equal(r.Hints, []string{"full"}) || r.Items[0] != (itemReport{Item: text, Output: text, Message: "full"}) {
		t.Errorf("got %+v", r)
	}
}
