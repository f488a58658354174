package test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"shardstream/test/harness/testkit"
)

// TestMixedConditionsHaveBrackets checks that no reader of the product has to remember whether && or || binds more tightly.
func TestMixedConditionsHaveBrackets(t *testing.T) {
	for _, p := range packages(t) {
		if folderOf(p.name()) == "test" || within(p.name(), generated) {
			continue
		}
		paths, err := filepath.Glob(filepath.Join(p.Dir, "*.go")) // also those of other platforms
		testkit.Must(t, err)
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			positions := token.NewFileSet()
			file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
			testkit.Must(t, err)
			for node := range ast.Preorder(file) {
				if mixesWithoutBrackets(node) {
					t.Errorf("%s mixes && and ||: name its parts, or put them in brackets", positions.Position(node.Pos()))
				}
			}
		}
	}
}

func mixesWithoutBrackets(node ast.Node) bool {
	isAnd := func(e ast.Expr) bool {
		binary, ok := e.(*ast.BinaryExpr)
		return ok && binary.Op == token.LAND
	}
	or, ok := node.(*ast.BinaryExpr)
	return ok && or.Op == token.LOR && (isAnd(or.X) || isAnd(or.Y))
}
