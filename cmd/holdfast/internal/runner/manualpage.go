package runner

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"
)

// manualPages has the page that explains a top-level command. Other commands point to the contents.
var manualPages = map[string]string{
	"alerts": "alerts", "audit": "events", "backup": "backup", "ca": "keyring", "chaos": "chaos", "cluster": "operate",
	"cromwell": "cromwell", "deploy": "deploy", "dev": "quickstart", "e2b": "e2b", "events": "events", "exec": "exec",
	"files": "data", "image": "images", "init": "install", "job": "jobs", "join": "operate", "keyring": "keyring",
	"login": "users", "mcp": "mcp", "namespace": "namespaces", "nodes": "operate", "policy": "grants", "role": "tokens",
	"run": "submit", "schedule": "jobs", "seal": "keyring", "secret": "secrets", "security": "security-grade",
	"settings": "reference-settings", "slurm": "slurm", "snakemake": "snakemake", "snapshot": "backup", "start": "configuration",
	"storage": "storage", "submit": "submit", "token": "tokens", "ui": "dashboard", "usage": "namespaces", "user": "users",
	"queue": "preemption", "volume": "volumes", "workspace": "workspaces",
}

// pointToManual ends every command's help with its page of the manual.
func pointToManual(root *cobra.Command) {
	help := root.HelpFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		help(c, args)
		binary, _ := os.Executable() // without it, the page is named as in the source
		fmt.Fprintf(c.OutOrStdout(), "\nManual: %s\n", locatePage(binary, manualPage(c)))
	})
}

func manualPage(c *cobra.Command) string {
	for c.HasParent() && c.Parent().HasParent() {
		c = c.Parent()
	}
	return cmp.Or(manualPages[c.Name()], "README") + ".md"
}

// locatePage looks where an installation and a clone have the manual.
func locatePage(binary, page string) string {
	for _, dir := range []string{"share/doc/holdfast", "docs"} {
		path := filepath.Join(filepath.Dir(binary), "..", dir, page)
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return "docs/" + page + " in holdfast's source"
}
