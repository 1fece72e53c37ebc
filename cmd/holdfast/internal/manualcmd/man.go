//go:build !clientonly

package manualcmd

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"holdfast/cmd/holdfast/internal/cli"
)

var markup = regexp.MustCompile("[\\\\`*_<>\\[\\]~#|]")

// noDefault are the values of a flag that is not set. Cobra would show them as its default.
var noDefault = []string{"", "0", "0s", "[]"}

// writeManPages writes a page for each command. It changes the tree's texts, because
// cobra reads them as Markdown, in which a pattern such as *.csv or <NAME> would get lost.
func writeManPages(root *cobra.Command, version, dir string) error {
	root.Long += "\n\n" + cli.ConnectionHelp + "\n" + cli.ExitHelp
	root.DisableAutoGenTag = true
	escaped := map[*pflag.Flag]bool{}
	visit(root, func(c *cobra.Command) {
		c.Short = escape(c.Short)
		c.Long = escapeText(c.Long)
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !escaped[f] {
				valueName, usage := pflag.UnquoteUsage(f)
				f.Usage = escape(usage)
				if slices.Contains(noDefault, f.DefValue) {
					f.DefValue = escape(valueName)
				}
				escaped[f] = true
			}
		})
	})
	return doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "holdfast " + version, Manual: "holdfast manual"}, dir)
}

func escape(text string) string { return markup.ReplaceAllString(text, `\$0`) }

// escapeText turns indented lines, which are tables or commands, into code blocks.
func escapeText(text string) string {
	var out strings.Builder
	inBlock := false
	for line := range strings.Lines(text) {
		indented := strings.HasPrefix(line, "  ")
		if indented && !inBlock {
			out.WriteString("\n")
		}
		inBlock = indented
		if indented {
			out.WriteString("    " + line)
		} else {
			out.WriteString(escape(line))
		}
	}
	return out.String()
}
