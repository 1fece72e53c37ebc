package clustercmd

import "testing"

func TestSpreadsheetText(t *testing.T) {
	for name, want := range map[string]string{
		"ci-runner, a@b.example - 2": "ci-runner, a@b.example - 2",
		" =1":                        "'=1",
		"a;=1+1;":                    "a;'=1+1;",
		`a,"@x|-1; +2`:               `a,'"@x|'-1;' +2`,
		"a =1":                       "a '=1",
	} {
		if got := spreadsheetText(name); got != want {
			t.Errorf("%q became %q, want %q", name, got, want)
		}
	}
}
