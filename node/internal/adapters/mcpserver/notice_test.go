package mcpserver

import (
	"context"
	"io/fs"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"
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

func TestFailedCommandHasStructuredContent(t *testing.T) {
	server := mcp.NewServer(&mcp.Implementation{Name: "server"}, nil)
	type arguments struct{ Notice string }
	mcp.AddTool(server, &mcp.Tool{Name: "fail"}, func(_ context.Context, _ *mcp.CallToolRequest, in arguments) (*mcp.CallToolResult, any, error) {
		return (&call{failed: true}).respond(execReport{ExitCode: 3}, nil, in.Notice)
	})
	session := connect(t, server, nil)
	for _, notice := range []string{"", "rolled back"} {
		result, err := session.CallTool(t.Context(), &mcp.CallToolParams{Name: "fail", Arguments: arguments{notice}})
		if err != nil {
			t.Fatal(err)
		}
		if got := resultText(result.StructuredContent); !result.IsError || !strings.Contains(got, `"exit_code":3`) || !strings.Contains(got, notice) {
			t.Errorf("with the notice %q: error %t, %s", notice, result.IsError, got)
		}
	}
}
