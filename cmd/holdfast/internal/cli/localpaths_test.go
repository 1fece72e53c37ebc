package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestURLIsNoPath(t *testing.T) {
	for _, c := range []struct{ use, words, want string }{
		{"files TASK", "t1 --to s3://lab/out/", "--output-to"},
		{"files TASK", "t1 --to ./s3://lab", ""},
		{"run [flags] -- COMMAND", "--output a --output gs://lab/a -- true", "--output takes a path"},
		{"run [flags] -- COMMAND", "--input s3://lab/a -- curl https://example.com/", ""},
		{"create", "--token-out s3://lab/token", "--token-out takes a path"},
		{"save FILE", "s3://lab/state", "FILE takes a path"},
		{"manual man|markdown DIR", "man https://example.com/", "DIR takes a path"},
		{"cp SOURCE DESTINATION", "dev:/work/a s3://lab/a", "DESTINATION takes a path"},
		{"cp SOURCE DESTINATION", "a dev://work/a", ""},
		{"create LOCATION", "s3://backups/a", ""},
	} {
		command := &cobra.Command{Use: c.use}
		command.Flags().String("to", "", "")
		command.Flags().String("token-out", "", "")
		command.Flags().StringArray("input", nil, "")
		command.Flags().StringArray("output", nil, "")
		if err := command.ParseFlags(strings.Fields(c.words)); err != nil {
			t.Fatal(err)
		}
		if err := NoURLsAsPaths(command, command.Flags().Args()); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s: %v, want %q", command.Name(), c.words, err, c.want)
		}
	}
}
