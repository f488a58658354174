package use

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"shardstream/cmd/internal/advice"
	"shardstream/cmd/internal/cli"
	"shardstream/test/harness/testkit"
)

// indirectAdvice lists the functions whose advice gets its flags later, each with the place that adds them.
var indirectAdvice = map[string]string{
	"BackupCmd.SubcommandAdvice": "none, because it only shows the syntax",
	"consumersRewindCmd.Run":     "Printf",
	"describeRestoredStream":     "Printf",
	"drainCmd.Run":               "moveWatch.show",
	"keptFlags.find":             "an error",
	"mappingSkipCmd.choose":      "an error",
	"mappingSkipCmd.skip":        "Printf",
	"putPreview.add":             "stderr",
	"purgeLosses":                "an error",
	"recoveryAdvice":             "stderr, or an error",
	"undoLosses":                 "an error",
	"streamDeleteCmd.obstacles":  "an error",

	"plannedMirror.checkExisting": "an error",
	"copiedLimitLosses":           "an error",
}

// TestAllAdviceNamesItsCluster fails if a command can print a suggested command without the flags of its cluster.
func TestAllAdviceNamesItsCluster(t *testing.T) {
	var paths []string
	for _, pkg := range []string{"use", "mirror", "operate", "control"} {
		found, _ := filepath.Glob(filepath.Join("..", pkg, "*.go"))
		paths = append(paths, found...)
	}
	files := token.NewFileSet()
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(files, path, nil, 0)
		testkit.Must(t, err)
		for _, declaration := range file.Decls {
			name := nameOfFunction(declaration)
			if indirectAdvice[name] != "" || strings.HasSuffix(name, ".Help") || buildsAdvice.MatchString(name) {
				continue
			}
			ast.Inspect(declaration, func(n ast.Node) bool {
				if isAdvice(n) {
					t.Errorf("%s: pass this advice through e.Advice, or list %q in indirectAdvice", files.Position(n.Pos()), name)
				}
				return !isSafeForAdvice(n)
			})
		}
	}
}

var (
	// buildsAdvice matches the names of the fields and functions that yield suggested commands.
	buildsAdvice = regexp.MustCompile(`(\.Do|\.Fix|[a-z]Command)$`)
	addsFlags    = regexp.MustCompile(`^errors\.New$|\.(Errorf|Usagef|Advice|Advisef|Printf|PrintDone)$`)
)

func nameOfFunction(declaration ast.Decl) string {
	f, ok := declaration.(*ast.FuncDecl)
	switch {
	case !ok:
		return ""
	case f.Recv == nil:
		return f.Name.Name
	}
	return strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*") + "." + f.Name.Name
}

func isAdvice(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(n.Value)
		return advice.Target{Profile: "p"}.Apply(text) != text
	case *ast.SelectorExpr:
		return buildsAdvice.MatchString("." + n.Sel.Name)
	case *ast.CallExpr:
		function, ok := n.Fun.(*ast.Ident)
		return ok && buildsAdvice.MatchString(function.Name)
	}
	return false
}

// isSafeForAdvice reports whether the advice inside n gets its flags, or is not printed as a message.
func isSafeForAdvice(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.Field:
		return true
	case *ast.BinaryExpr:
		return n.Op == token.EQL || n.Op == token.NEQ
	case *ast.CallExpr:
		if len(n.Args) == 0 {
			return false
		}
		function, first := types.ExprString(n.Fun), types.ExprString(n.Args[0])
		return addsFlags.MatchString(function) || first == "e.Stderr" || function == "line" && slices.Contains(cli.AdviceLabels, strings.Trim(first, `" `))
	}
	return false
}
