package workspacecmd

import (
	"strings"
	"testing"
)

func TestSSHBlockKeepsTheRestOfTheFile(t *testing.T) {
	const block = "# Begin holdfast workspaces (*.lab)\nHost new\nHost *\n# End holdfast workspaces (*.lab)\n"
	other := strings.ReplaceAll(block, "lab", "lab2")
	for name, c := range map[string]struct{ old, want string }{
		"no file":            {"", block},
		"no final newline":   {"User ann", block + "User ann"},
		"again":              {"# a\n" + strings.Replace(block, "new", "old", 1) + "# b\n", "# a\n" + block + "# b\n"},
		"another suffix":     {other, block + other},
		"Notepad":            {"\xef\xbb\xbf# a\r\n", strings.ReplaceAll(block+"# a\n", "\n", "\r\n")},
		"Latin-1":            {"# \xe9\n", block + "# \xe9\n"},
		"UTF-16":             {"\xff\xfe#\x00\xe9\x00", block + "#é"},
		"partly UTF-16":      {"# a\n#\x00b\x00", ""},
		"the end is deleted": {"# Begin holdfast workspaces (*.lab)\nHost mine\n", ""},
	} {
		if got, err := withSSHBlock(c.old, "lab", "\nHost new\n"); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%s: got %q and %v", name, got, err)
		}
	}
}
