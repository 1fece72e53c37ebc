package docs_test

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/docs"
)

var (
	linkRE = regexp.MustCompile(`\]\(([^)]+)\)`)
	// mentionRE finds a page's path outside Markdown. Names in capitals are not the manual's.
	mentionRE = regexp.MustCompile(`[\w/-]*[a-z0-9]\.md\b(#[\w-]+)?`)
	// manualDirRE is the manual's directory in a clone or an installation.
	manualDirRE = regexp.MustCompile(`^.*(docs|doc/holdfast)/`)
)

// resolve checks that a link from dir leads to a file, and to a heading if it has an anchor.
func resolve(dir, link string) error {
	target, anchor, _ := strings.Cut(link, "#")
	file := filepath.Join(dir, target)
	if anchor == "" {
		_, err := os.Stat(file)
		return err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if !hasHeading(string(text), anchor) {
		return errors.New("no such heading")
	}
	return nil
}

func checkLinks(t *testing.T, dir string, all map[string]string) {
	t.Helper()
	for name, text := range all {
		for _, match := range linkRE.FindAllStringSubmatch(text, -1) {
			link := match[1]
			if strings.Contains(link, "://") {
				continue
			}
			if strings.HasPrefix(link, "#") {
				link = filepath.Base(name) + link
			}
			if err := resolve(filepath.Join(dir, filepath.Dir(name)), link); err != nil {
				t.Errorf("%s links to %s: %v", name, link, err)
			}
		}
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	for link, want := range map[string]bool{"run/jobs.md": true, "run/jobs.md#arrays": true, "jobs.md": false, "run/jobs.md#array": false} {
		if err := resolve(manualDir, link); (err == nil) != want {
			t.Errorf("%s: %v", link, err)
		}
	}
}

func TestPagesLinkToWhatIsThere(t *testing.T) {
	checkLinks(t, manualDir, pages(t))
}

func TestInstalledManualIsWhole(t *testing.T) {
	dir := t.TempDir()
	if out, err := exec.Command(root+"/.ci/manual/copy", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	installed, err := docs.Pages(dir)
	if err != nil {
		t.Fatal(err)
	}
	for name := range pages(t) {
		if name != readme && installed[name] == "" {
			t.Errorf("%s is not installed", name)
		}
	}
	checkLinks(t, dir, installed)
}

// TestSourceLinksToWhatIsThere checks each page that the product's source names:
// in messages, help, comments, the dashboard, the units and the package's scripts.
func TestSourceLinksToWhatIsThere(t *testing.T) {
	seen := 0
	visit := func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		foreign := slices.Contains([]string{"testdata", "node_modules", "__pycache__", ".venv", ".test"}, entry.Name())
		if foreign && entry.IsDir() {
			return fs.SkipDir
		}
		ofATest := strings.HasSuffix(file, "_test.go") || strings.Contains(entry.Name(), ".test")
		if ofATest || !entry.Type().IsRegular() {
			return nil
		}
		text, err := os.ReadFile(file)
		for line := range strings.Lines(string(text)) {
			if !strings.Contains(line, ".md") {
				continue
			}
			for _, mention := range mentionRE.FindAllString(line, -1) {
				seen++
				if err := resolve(manualDir, manualDirRE.ReplaceAllString(mention, "")); err != nil {
					t.Errorf("%s names %s: %v", file, mention, err)
				}
			}
		}
		return err
	}
	for _, source := range strings.Fields("client cmd consensus fsm internal node sandbox transport docs/deploy .ci/debian Dockerfile Makefile SECURITY.md") {
		if err := filepath.WalkDir(filepath.Join(root, source), visit); err != nil {
			t.Fatal(err)
		}
	}
	if seen < 50 {
		t.Fatalf("only %d links were found", seen)
	}
}

func TestIndexLinksEveryPage(t *testing.T) {
	const index = "README.md"
	all := pages(t)
	for name := range all {
		if name != index && name != readme && !strings.Contains(all[index], "]("+name+")") {
			t.Errorf("docs/README.md does not link to %s", name)
		}
	}
}

func hasHeading(text, anchor string) bool {
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, "#") {
			continue
		}
		var slug strings.Builder
		for _, r := range strings.ToLower(strings.TrimSpace(strings.TrimLeft(line, "#"))) {
			switch {
			case r == ' ':
				slug.WriteByte('-')
			case r == '-' || r == '_' || r >= 'a' && r <= 'z' || r >= '0' && r <= '9':
				slug.WriteRune(r)
			}
		}
		if slug.String() == anchor {
			return true
		}
	}
	return false
}
