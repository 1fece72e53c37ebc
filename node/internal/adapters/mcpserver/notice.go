package mcpserver

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"holdfast/node/internal/storage/workcopy"
)

// respond returns a call's content, structured content and error. Each includes the API's
// notice, such as that of a rollback, because a client may show its model only one of them.
func (c *call) respond(out any, err error, notice string) (*mcp.CallToolResult, any, error) {
	content := append([]mcp.Content{&mcp.TextContent{Text: resultText(out)}}, c.images...)
	// The SDK fills StructuredContent only for a success, but a failed command has a result too.
	result := &mcp.CallToolResult{IsError: c.failed, Content: content, StructuredContent: out}
	if notice == "" {
		return result, out, err
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%w\nNotice: %s", err, notice)
	}
	result.Content = append(result.Content, &mcp.TextContent{Text: "Notice: " + notice})
	members, err := withNotice(out, notice)
	result.StructuredContent = members
	return result, members, err
}

// withNotice returns the JSON members of a result, with a text added to the member "notice".
func withNotice(out any, notice string) (map[string]any, error) {
	var members map[string]any
	decoder := json.NewDecoder(strings.NewReader(resultText(out)))
	decoder.UseNumber()
	if err := decoder.Decode(&members); err != nil {
		return nil, err
	}
	own, _ := members["notice"].(string)
	if !strings.Contains(own, notice) {
		members["notice"] = workcopy.JoinNotices(notice, own)
	}
	return members, nil
}
