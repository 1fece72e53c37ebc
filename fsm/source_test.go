package fsm

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// source is a package without its tests, parsed and with its types.
type source struct {
	fset  *token.FileSet
	files []*ast.File
	pkg   *types.Package
	info  *types.Info
}

func goList(t *testing.T, args ...string) string {
	t.Helper()
	list := exec.Command("go", append([]string{"list"}, args...)...)
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil || len(out) == 0 {
		t.Fatalf("%s printed %q: %v", list, out, err)
	}
	return string(out)
}

// loadedSources saves each further test a second. Its keys are absolute directories.
var loadedSources = map[string]source{}

func loadSource(t *testing.T, dir string) source {
	t.Helper()
	dir, err := filepath.Abs(dir)
	if err != nil {
		t.Fatal(err)
	}
	if src, ok := loadedSources[dir]; ok {
		return src
	}
	src := source{fset: token.NewFileSet(), info: &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{},
		Uses:  map[*ast.Ident]types.Object{},
	}}
	names, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if len(names) == 0 {
		t.Fatalf("no source in %s (%v)", dir, err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(src.fset, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		src.files = append(src.files, file)
	}
	conf := types.Config{Importer: src.compiledImports(t)}
	if src.pkg, err = conf.Check(dir, src.fset, src.files, src.info); err != nil {
		t.Fatal(err)
	}
	loadedSources[dir] = src
	return src
}

// compiledImports reads the types of imported packages from the build cache.
func (src source) compiledImports(t *testing.T) types.Importer {
	args := []string{"-export", "-f", "{{.ImportPath}} {{.Export}}", "unsafe"} // without a package, it would list this one
	for _, file := range src.files {
		for _, imp := range file.Imports {
			args = append(args, strings.Trim(imp.Path.Value, `"`))
		}
	}
	archives := map[string]string{}
	for line := range strings.Lines(goList(t, args...)) {
		path, archive, _ := strings.Cut(strings.TrimSpace(line), " ")
		archives[path] = archive
	}
	return importer.ForCompiler(src.fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(archives[path]) })
}

func (src source) fileOf(pos token.Pos) string { return filepath.Base(src.fset.File(pos).Name()) }

// placeOf returns FILE:LINE.
func (src source) placeOf(n ast.Node) string {
	return fmt.Sprintf("%s:%d", src.fileOf(n.Pos()), src.fset.Position(n.Pos()).Line)
}
