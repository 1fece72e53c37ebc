package runner

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestHelpNamesAPageOfTheManual(t *testing.T) {
	const clone = "../../../../"
	for command, page := range manualPages {
		if got := locatePage(clone+"bin/holdfast", page); got != clone+"docs/"+page {
			t.Errorf("%s points to a page that does not exist: %s", command, got)
		}
	}

	root, job := &cobra.Command{Use: "holdfast"}, &cobra.Command{Use: "job"}
	job.AddCommand(&cobra.Command{Use: "files"})
	root.AddCommand(job)
	pointToManual(root)
	var out strings.Builder
	root.SetOut(&out)
	root.SetArgs([]string{"job", "files", "--help"})
	err := root.Execute()
	if err != nil || !strings.HasSuffix(out.String(), "\nManual: docs/run/jobs.md in holdfast's source\n") {
		t.Errorf("%v: %s", err, &out)
	}
}
