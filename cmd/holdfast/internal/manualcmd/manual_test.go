package manualcmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

func sampleTree() *cobra.Command {
	run := func(*cobra.Command, []string) {}
	get := &cobra.Command{Use: "get NAME", Short: "Show one", Long: "Takes *.csv or *.tsv as <NAME>.\n  a_b_c   `first`", Run: run}
	get.Flags().String("only", "", "a `pattern` such as *.a or *.b")
	group := &cobra.Command{Use: "widget", Short: "Manage widgets"}
	group.AddCommand(get, &cobra.Command{Use: "secret", Hidden: true, Run: run})
	root := &cobra.Command{Use: "holdfast"}
	root.AddCommand(group)
	return root
}

func TestPagesKeepTheHelpAsItIs(t *testing.T) {
	for format, file := range map[string]string{"man": "holdfast-widget-get.1", "markdown": "widget.md"} {
		dir := t.TempDir()
		c := ManualCmd(&cli.App{})
		sampleTree().AddCommand(c)
		if err := c.RunE(c, []string{format, dir}); err != nil {
			t.Fatal(err)
		}
		page, err := os.ReadFile(filepath.Join(dir, file))
		if err != nil {
			t.Fatal(err)
		}
		text := strings.ReplaceAll(string(page), `\&`, "") // which prints nothing in a man page
		for _, want := range []string{"*.csv or *.tsv as <NAME>", "a_b_c   `first`", "a pattern such as *.a or *.b"} {
			if !strings.Contains(text, want) {
				t.Errorf("%s lacks %q:\n%s", file, want, page)
			}
		}
		if format == "man" && !strings.Contains(text, `--only\fP="pattern"`) {
			t.Errorf("%s does not name the flag's value:\n%s", file, page)
		}
		if strings.Contains(string(page), "secret") {
			t.Errorf("%s shows a hidden command:\n%s", file, page)
		}
	}
}
