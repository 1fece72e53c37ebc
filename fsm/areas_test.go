package fsm

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"holdfast/chaos/suite"
)

// readAreas returns the areas that doc.go lists, from the top down.
func readAreas(t *testing.T) (areas []string) {
	doc, err := os.ReadFile("doc.go")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(doc), "// # Areas")
	section, _, _ = strings.Cut(section, "// # ")
	for line := range strings.Lines(section) {
		if row, ok := strings.CutPrefix(line, "//\t"); ok {
			areas = append(areas, strings.Fields(row)[0])
		}
	}
	return areas
}

func (src source) areaOf(pos token.Pos) string {
	area, _, _ := strings.Cut(strings.TrimSuffix(src.fileOf(pos), ".go"), "_")
	return area
}

// use is an identifier with the node that contains it.
type use struct {
	id     *ast.Ident
	parent ast.Node
}

// uses returns where each of the package's own objects is used.
func (src source) uses() map[types.Object][]use {
	uses := map[types.Object][]use{}
	for _, file := range src.files {
		ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
			id, _ := n.(*ast.Ident)
			if obj := src.info.Uses[id]; obj != nil && obj.Pkg() == src.pkg {
				uses[obj] = append(uses[obj], use{id, stack[len(stack)-1]})
			}
			return true
		})
	}
	return uses
}

// tableReads are the fields and methods through which a Table cannot be written.
var tableReads = []string{"Get", "Len", "List", "Scan", "Diff", "Changed", "Key", "Level", "Name"}

func (u use) readsTable() bool {
	selector, ok := u.parent.(*ast.SelectorExpr)
	return ok && slices.Contains(tableReads, selector.Sel.Name)
}

// passedToReader reports whether a table is an argument of a function that only reads it.
func (src source) passedToReader(u use, uses map[types.Object][]use) bool {
	call, ok := u.parent.(*ast.CallExpr)
	if !ok {
		return false
	}
	name, _ := call.Fun.(*ast.Ident)
	callee, ok := src.info.Uses[name].(*types.Func)
	if !ok || callee.Signature().Variadic() {
		return false
	}
	inside := uses[callee.Signature().Params().At(slices.Index(call.Args, ast.Expr(u.id)))]
	return len(inside) > 0 && !slices.ContainsFunc(inside, func(u use) bool { return !u.readsTable() })
}

// upwardUses lists where an area uses a function or a variable of a higher one, other than to
// call a hook or to read a table.
func (src source) upwardUses(areas []string) (found []string) {
	uses := src.uses()
	for obj, list := range uses {
		_, isFunc := obj.(*types.Func)
		_, isVar := obj.(*types.Var)
		isGlobal := isVar && obj.Parent() == src.pkg.Scope()
		to := src.areaOf(obj.Pos())
		if !isFunc && !isGlobal || to == "hooks" {
			continue
		}
		for _, u := range list {
			upward := slices.Index(areas, to) < slices.Index(areas, src.areaOf(u.id.Pos()))
			reads := isGlobal && (u.readsTable() || src.passedToReader(u, uses))
			if upward && !reads {
				found = append(found, fmt.Sprintf("%s uses %s of the higher area %s", src.placeOf(u.id), obj.Name(), to))
			}
		}
	}
	slices.Sort(found)
	return found
}

func TestAreasCallOnlyDownward(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	src, areas := loadSource(t, "."), readAreas(t)
	for _, file := range src.files {
		if len(file.Decls) > 0 && !slices.Contains(areas, src.areaOf(file.Pos())) {
			t.Errorf("%s is in none of the areas %s: name it AREA_topic.go", src.fileOf(file.Pos()), areas)
		}
	}
	for _, problem := range src.upwardUses(areas) {
		t.Errorf("%s: move one of the two, or go through hooks.go", problem)
	}
}

func TestAreaCheckFindsUpwardUses(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	got := loadSource(t, "testdata/upward").upwardUses(readAreas(t))
	want := []string{
		"store.go:20 uses advance of the higher area job",
		"store.go:21 uses cancel of the higher area job",
		"store.go:22 uses jobs of the higher area job",
		"store.go:23 uses jobs of the higher area job",
	}
	if !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

func TestLevelsAreNotComparedWithNumbers(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	src := loadSource(t, ".")
	for expr := range src.info.Types {
		op, ok := expr.(*ast.BinaryExpr)
		if !ok {
			continue
		}
		number, ok := op.Y.(*ast.BasicLit)
		if ok && number.Value != "0" && strings.HasSuffix(strings.ToLower(types.ExprString(op.X)), "level") {
			t.Errorf("%s has %s: name the level in levels.go", src.placeOf(expr), types.ExprString(expr))
		}
	}
}

// Some levels gate only other packages, so no log would show a change.
func TestLevelsStandUnderTheirHeadings(t *testing.T) {
	text, err := os.ReadFile("levels.go")
	sections := strings.Split(string(text), "\n// Level ")[1:]
	if len(sections) != FeatureLevel-BaseFeatureLevel {
		t.Fatalf("levels.go has %d headings, want one for each level from 2 to %d (%v)", len(sections), FeatureLevel, err)
	}
	constant := regexp.MustCompile(`\w+Level += (\d+)`)
	for i, section := range sections {
		level := strconv.Itoa(BaseFeatureLevel + 1 + i)
		for _, match := range constant.FindAllStringSubmatch(section, -1) {
			if match[1] != level {
				t.Errorf("%s stands under level %s", match[0], level)
			}
		}
	}
}
