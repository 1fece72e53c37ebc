package holdfast_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// A goroutine or an AfterFunc can run after "return nil, err" has changed a named result.
func TestLateClosuresUseNoNamedResults(t *testing.T) {
	eachGoFile(t, func(file string, src []byte) {
		if strings.HasSuffix(file, "_test.go") {
			return
		}
		positions := token.NewFileSet()
		parsed, err := parser.ParseFile(positions, file, src, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(parsed) {
			if f, ok := node.(*ast.FuncDecl); ok {
				for _, use := range lateUsesOfResults(f) {
					t.Errorf("%s: this closure may outlive %s, and uses the name of its result %s", positions.Position(use.Pos()), f.Name, use)
				}
			}
		}
	})
}

func lateUsesOfResults(f *ast.FuncDecl) []*ast.Ident {
	if f.Type.Results == nil {
		return nil
	}
	var results []string
	for _, field := range f.Type.Results.List {
		for _, name := range field.Names {
			results = append(results, name.Name)
		}
	}
	var uses []*ast.Ident
	for node := range ast.Preorder(f) {
		closure, ok := startedLater(node).(*ast.FuncLit)
		if !ok {
			continue
		}
		ignored := []string{"_"} // and the closure's own variables
		for inner := range ast.Preorder(closure.Body) {
			if assign, ok := inner.(*ast.AssignStmt); ok && assign.Tok == token.DEFINE {
				for _, left := range assign.Lhs {
					ignored = append(ignored, left.(*ast.Ident).Name)
				}
			}
			if name, ok := inner.(*ast.Ident); ok && slices.Contains(results, name.Name) && !slices.Contains(ignored, name.Name) {
				uses = append(uses, name)
			}
		}
	}
	return uses
}

// startedLater returns the function that a go statement or a call of AfterFunc starts, or nil.
func startedLater(node ast.Node) ast.Expr {
	switch node := node.(type) {
	case *ast.GoStmt:
		return node.Call.Fun
	case *ast.CallExpr:
		if called, ok := node.Fun.(*ast.SelectorExpr); ok && called.Sel.Name == "AfterFunc" {
			return node.Args[len(node.Args)-1]
		}
	}
	return nil
}
