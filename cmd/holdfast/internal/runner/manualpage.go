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
	"alerts":    "operate/alerts.md",
	"audit":     "operate/events.md",
	"backup":    "operate/backup.md",
	"ca":        "operate/keyring.md",
	"chaos":     "operate/chaos.md",
	"cluster":   "operate/cluster.md",
	"config":    "start/connect.md",
	"cromwell":  "run/cromwell.md",
	"deploy":    "operate/deploy.md",
	"dev":       "start/quickstart.md",
	"e2b":       "agents/e2b.md",
	"events":    "operate/events.md",
	"exec":      "agents/exec.md",
	"files":     "run/data.md",
	"image":     "run/images.md",
	"init":      "start/install.md",
	"job":       "run/jobs.md",
	"join":      "operate/cluster.md",
	"keyring":   "operate/keyring.md",
	"login":     "start/connect.md",
	"mcp":       "agents/mcp.md",
	"namespace": "operate/namespaces.md",
	"nodes":     "operate/cluster.md",
	"policy":    "operate/policy.md",
	"queue":     "run/preemption.md",
	"role":      "operate/tokens.md",
	"run":       "run/submit.md",
	"schedule":  "run/jobs.md",
	"seal":      "operate/keyring.md",
	"secret":    "run/secrets.md",
	"security":  "operate/security-grade.md",
	"settings":  "reference/settings.md",
	"slurm":     "run/slurm.md",
	"snakemake": "run/snakemake.md",
	"snapshot":  "operate/backup.md",
	"start":     "operate/configuration.md",
	"storage":   "operate/storage.md",
	"submit":    "run/submit.md",
	"template":  "agents/templates.md",
	"token":     "operate/tokens.md",
	"ui":        "run/dashboard.md",
	"usage":     "operate/namespaces.md",
	"user":      "operate/users.md",
	"volume":    "run/volumes.md",
	"workspace": "agents/workspaces.md",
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
	return cmp.Or(manualPages[c.Name()], "README.md")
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
