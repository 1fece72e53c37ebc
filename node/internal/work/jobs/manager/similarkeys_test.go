package manager

import (
	"strings"
	"testing"
)

func TestKeysThatDifferOnlyInSpellingGetOneWarning(t *testing.T) {
	r := newPipelineRig(t)
	for rows, want := range map[string]string{
		"S1,1/s1,1":          `"S1" and "s1" apart in its key column sample`,
		"S1,1/a,1/s1,2":      `"S1" and "s1"`,
		"a,L1/b,l1":          `"L1" and "l1" apart in its key column lane`,
		"\u00e9,1/e\u0301,2": `"e\u0301" and "\u00e9"`,
		"\u00e9,1/\u00c9,2":  "\"\u00c9\" and \"\u00e9\"",
		"s1,1/s1,2":          "",
		"a,A/b,B":            "",
		"a b,1/a_b,1":        "",
		"\u00e9,1/e,1":       "",
	} {
		_, preview := r.run(0, sheetStep(t, "align", "sample,lane/"+rows, "sample", "lane"), rowless("merge", "align", "sample"))
		if got := strings.Join(preview.Warnings, "\n"); !strings.Contains(got, want) || len(preview.Warnings) != min(len(want), 1) {
			t.Errorf("%q: %s", rows, got)
		}
	}
}
