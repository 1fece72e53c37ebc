package e2b

import (
	"testing"

	"holdfast/node/internal/interpreter"
)

func TestOnlyTheTextOfAResultChanges(t *testing.T) {
	line := func(text string) string {
		return `{"type": "result", "json": {"text": "'<a>'"}, "text": "` + text + `", "html": "<b>"}` + "\n"
	}
	event := interpreter.Event{Type: "result", Text: "'<a>'", Line: []byte(line("'<a>'"))}
	if got := withoutQuotes(event); string(got) != line("<a>") {
		t.Errorf("got %s", got)
	}
}
