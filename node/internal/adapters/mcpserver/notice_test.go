package mcpserver

import (
	"io/fs"
	"strings"
	"testing"
)

func TestNoticeIsInStructuredContentAndErrors(t *testing.T) {
	const notice = "rolled back"
	for want, out := range map[string]any{
		`{"files_written":2,"notice":"rolled back"}`: writeReport{Written: 2},
		`"notice":"rolled back; not UTF-8"`:          page{Notice: "not UTF-8"},
		`"notice":"it was rolled back"`:              execReport{Notice: "it was rolled back"},
	} {
		result, structured, err := new(call).respond(out, nil, notice)
		if err != nil {
			t.Fatal(err)
		}
		if got := resultText(structured); !strings.Contains(got, want) || len(result.Content) != 2 {
			t.Errorf("got %s and %d texts, want %s and 2", got, len(result.Content), want)
		}
	}
	_, _, err := new(call).respond(page{}, fs.ErrNotExist, notice)
	if err == nil || !strings.Contains(err.Error(), notice) {
		t.Errorf("the error lacks the notice: %v", err)
	}
}
