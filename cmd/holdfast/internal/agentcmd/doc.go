// Package agentcmd has the commands that connect AI agents, through MCP or E2B's SDKs.
package agentcmd
