package sandbox

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/suite"
)

// checkedPackage is a package with its types, without its tests.
type checkedPackage struct {
	*types.Package
	fset  *token.FileSet
	files []*ast.File
	uses  map[*ast.Ident]types.Object
}

func checkPackage(t *testing.T, dir string) checkedPackage {
	t.Helper()
	listed, err := build.ImportDir(dir, 0)
	mustDo(t, err)
	p := checkedPackage{fset: token.NewFileSet(), uses: map[*ast.Ident]types.Object{}}
	for _, name := range listed.GoFiles {
		file, err := parser.ParseFile(p.fset, filepath.Join(dir, name), nil, parser.ParseComments)
		mustDo(t, err)
		p.files = append(p.files, file)
	}
	compiled := compiledPackages(t, listed.Imports)
	open := func(path string) (io.ReadCloser, error) { return os.Open(compiled[path]) }
	config := types.Config{Importer: importer.ForCompiler(p.fset, "gc", open)}
	p.Package, err = config.Check(dir, p.fset, p.files, &types.Info{Uses: p.uses})
	mustDo(t, err)
	return p
}

// compiledPackages returns the file in the build cache for each import path.
func compiledPackages(t *testing.T, paths []string) map[string]string {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-trimpath", "-export", "-f", "{{.ImportPath}}={{.Export}}"}, paths...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	mustDo(t, err)
	files := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), "=")
		files[path] = file
	}
	return files
}

func (p checkedPackage) fileOf(pos token.Pos) string {
	return filepath.Base(p.fset.Position(pos).Filename)
}

func (p checkedPackage) areaOf(pos token.Pos) string {
	area, _, _ := strings.Cut(strings.TrimSuffix(p.fileOf(pos), ".go"), "_")
	return area
}

// isCodeOrState is true for functions, methods and package variables.
func isCodeOrState(obj types.Object) bool {
	switch obj := obj.(type) {
	case *types.Func:
		return true
	case *types.Var:
		return obj.Kind() == types.PackageVar
	}
	return false
}

// documentedAreas returns those of doc.go, from the top down.
func documentedAreas(t *testing.T) (areas []string) {
	doc, err := os.ReadFile("doc.go")
	mustDo(t, err)
	section := regexp.MustCompile(`(?s)// # Areas\n.*?// # `).Find(doc)
	for _, row := range regexp.MustCompile(`//\t(\w+)`).FindAllSubmatch(section, -1) {
		areas = append(areas, string(row[1]))
	}
	return areas
}

// forbiddenUses lists where an area uses a higher one, or gVisor the native runtime.
func (p checkedPackage) forbiddenUses(areas []string) (found []string) {
	for id, obj := range p.uses {
		if obj.Pkg() != p.Package || !isCodeOrState(obj) {
			continue
		}
		from, to := p.areaOf(id.Pos()), p.areaOf(obj.Pos())
		upward := slices.Index(areas, to) < slices.Index(areas, from)
		acrossRuntimes := from == "gvisor" && to == "native"
		if upward || acrossRuntimes {
			found = append(found, fmt.Sprintf("%s uses %s of the area %s", p.fileOf(id.Pos()), obj.Name(), to))
		}
	}
	slices.Sort(found)
	return found
}

func TestAreasCallOnlyDownward(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	p, areas := checkPackage(t, "."), documentedAreas(t)
	for _, file := range p.files {
		if len(file.Decls) > 0 && !slices.Contains(areas, p.areaOf(file.Pos())) {
			t.Errorf("%s is in none of the areas %s: name it AREA_topic.go", p.fileOf(file.Pos()), areas)
		}
	}
	for _, use := range p.forbiddenUses(areas) {
		t.Errorf("%s: move one of the two, or pass a function in", use)
	}
}

// unsafeAfterClone lists the package variables and ordinary functions that nosplit functions use.
func (p checkedPackage) unsafeAfterClone() (found []string) {
	var nosplit []*ast.FuncDecl
	allowed := []string{"syscall.RawSyscall", "syscall.RawSyscall6"}
	for _, file := range p.files {
		for _, decl := range file.Decls {
			f, isFunc := decl.(*ast.FuncDecl)
			if !isFunc {
				continue
			}
			isNosplit := f.Doc != nil && slices.ContainsFunc(f.Doc.List, func(c *ast.Comment) bool { return c.Text == "//go:nosplit" })
			if isNosplit {
				nosplit = append(nosplit, f)
			}
			if isAssembly := f.Body == nil; isAssembly || isNosplit {
				allowed = append(allowed, p.Name()+"."+f.Name.Name)
			}
		}
	}
	for _, f := range nosplit {
		for node := range ast.Preorder(f.Body) {
			id, _ := node.(*ast.Ident)
			if obj := p.uses[id]; isCodeOrState(obj) && !slices.Contains(allowed, obj.Pkg().Name()+"."+obj.Name()) {
				found = append(found, f.Name.Name+" uses "+obj.Name())
			}
		}
	}
	return found
}

func TestRawClonesUseNothingOfGo(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	for _, use := range checkPackage(t, "internal/rawclone").unsafeAfterClone() {
		t.Errorf("%s, which crashes after a raw clone: see internal/rawclone/doc.go", use)
	}
}

func TestChecksOfTheSourceCanFail(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	p := checkPackage(t, "testdata/forbidden")
	want := []string{"gvisor.go uses start of the area native", "spec.go uses start of the area native", "spec.go uses started of the area native"}
	if got := p.forbiddenUses(documentedAreas(t)); !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
	want = []string{"child uses started", "child uses Getpid"}
	if got := p.unsafeAfterClone(); !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

func TestOnlyTheDispatchImportsOtherProcesses(t *testing.T) {
	files, err := filepath.Glob("*.go")
	mustDo(t, err)
	inner, err := filepath.Glob("*/*.go")
	mustDo(t, err)
	internal, err := filepath.Glob("internal/*/*.go")
	mustDo(t, err)
	for _, name := range slices.Concat(files, inner, internal) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
		mustDo(t, err)
		for _, imported := range file.Imports {
			pkg := strings.TrimPrefix(strings.Trim(imported.Path.Value, `"`), "holdfast/sandbox/internal/")
			if (pkg == "launcher" || pkg == "sudo") && name != "child.go" {
				t.Errorf("%s imports %s, which runs in another process: move what they share into protocol or layout", name, pkg)
			}
		}
	}
}

// What runs as root, and what runs after a raw clone, must stay small enough to review.
func TestPackageSizes(t *testing.T) {
	for pattern, limit := range map[string]int{"*.go": 16_000, "internal/rawclone/*.*": 1600} {
		files, err := filepath.Glob(pattern)
		mustDo(t, err)
		total := 0
		for _, name := range files {
			text, err := os.ReadFile(name)
			mustDo(t, err)
			if !strings.HasSuffix(name, "_test.go") {
				total += bytes.Count(text, []byte("\n"))
			}
		}
		if total == 0 || total > limit {
			t.Errorf("%s has %d lines besides its tests, want 1 to %d: give a part its own internal package", pattern, total, limit)
		}
	}
}
