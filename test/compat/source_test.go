package compat

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// source is the product's Go code in a tree, without tests, tools and the code of protos.
type source struct {
	root  string
	files []sourceFile
}

type sourceFile struct {
	path string
	text []byte
	*ast.File
}

func readSource(t *testing.T, root string) *source {
	t.Helper()
	root, err := filepath.Abs(root)
	must(t, err)
	root, err = filepath.EvalSymlinks(root) // an overlay of go build needs the real paths
	must(t, err)
	src := &source{root: root}
	skipped := regexp.MustCompile(`^(\..*|test|testdata|tools|node_modules)$`)
	must(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != root && skipped.MatchString(entry.Name()):
			return filepath.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, ".pb.go"):
			return nil
		}
		file := sourceFile{path: path}
		if file.text, err = os.ReadFile(path); err == nil {
			file.File, err = parser.ParseFile(token.NewFileSet(), path, file.text, parser.SkipObjectResolution)
		}
		src.files = append(src.files, file)
		return err
	}))
	return src
}

// literals returns the strings in the code that match a pattern, sorted.
func (src *source) literals(pattern string) (found []string) {
	wanted := regexp.MustCompile(pattern)
	for _, file := range src.files {
		for n := range ast.Preorder(file.File) {
			if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
				if s, _ := strconv.Unquote(literal.Value); wanted.MatchString(s) {
					found = append(found, s)
				}
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(found)))
}

// addFiles adds the facts that need no running program.
func (f facts) addFiles(t *testing.T, src *source) {
	t.Helper()
	for _, name := range src.literals(`^(OTEL|RECORD|SHARDSTREAM)_[A-Z_]+=?$`) { // those that belong to no flag
		f.add("variable " + strings.TrimSuffix(name, "="))
	}
	f.addStructs(src)

	read := func(path string) (v any) {
		text, err := os.ReadFile(filepath.Join(src.root, "deploy", path))
		must(t, err)
		must(t, yaml.Unmarshal(text, &v))
		return v
	}
	for _, group := range list(read("prometheus/rules.yaml"), "groups") {
		for _, rule := range list(group, "rules") {
			f.add("alert "+text(rule, "alert"), "severity="+text(rule, "labels.severity"))
		}
	}
	schema := read("helm/shardstream/values.schema.json")
	f.addChartValue("", read("helm/shardstream/values.yaml"), schema, schema)
}

// addStructs adds the members of each struct with JSON or YAML tags. They include the members that only
// rare states show, and those of stored files, credentials, roles and keyrings.
func (f facts) addStructs(src *source) {
	named := make(map[string]*ast.StructType) // by PACKAGE.TYPE
	for _, file := range src.files {
		for n := range ast.Preorder(file.File) {
			if spec, ok := n.(*ast.TypeSpec); ok {
				named[file.Name.Name+"."+spec.Name.Name], _ = spec.Type.(*ast.StructType)
			}
		}
	}
	var members func(pkg string, s *ast.StructType) []string
	members = func(pkg string, s *ast.StructType) (found []string) {
		for _, field := range s.Fields.List {
			if field.Tag != nil {
				tag, _ := strconv.Unquote(field.Tag.Value)
				for _, format := range []string{"json", "yaml"} {
					if name, _, _ := strings.Cut(reflect.StructTag(tag).Get(format), ","); name != "" && name != "-" {
						found = append(found, format+"="+name)
					}
				}
			} else if embedded := strings.TrimPrefix(types.ExprString(field.Type), "*"); field.Names == nil {
				if !strings.Contains(embedded, ".") {
					embedded = pkg + "." + embedded
				}
				if inner := named[embedded]; inner != nil && inner != s {
					found = append(found, members(embedded[:strings.Index(embedded, ".")], inner)...)
				}
			}
		}
		return found
	}
	for _, file := range src.files {
		name := ""
		for n := range ast.Preorder(file.File) {
			switch n := n.(type) {
			case *ast.TypeSpec:
				name = n.Name.Name
			case *ast.FuncDecl:
				name = n.Name.Name + "()"
			case *ast.StructType:
				if found := members(file.Name.Name, n); len(found) > 0 {
					subject := "struct " + file.Name.Name + "." + name // only helps to find the struct
					for f[subject] != nil {
						subject += "'"
					}
					f.add(subject, found...)
				}
			}
		}
	}
}

// addChartValue adds a value of the Helm chart and those below it, with their defaults and with what the
// schema accepts.
func (f facts) addChartValue(path string, value, schema, root any) {
	if name, ok := strings.CutPrefix(text(schema, "$ref"), "#/"); ok {
		schema = at(root, strings.ReplaceAll(name, "/", "."))
	}
	if properties, ok := at(schema, "properties").(m); ok {
		for name, below := range properties {
			f.addChartValue(strings.TrimPrefix(path+"."+name, "."), at(value, name), below, root)
		}
		return
	}
	subject := "chart " + path
	f.add(subject)
	if path != "image.tag" { // each release names its own image
		encoded, _ := json.Marshal(value) // the chart's values have only JSON's types
		f.add(subject, "default="+string(encoded))
	}
	for _, value := range list(schema, "enum") {
		f.add(subject, fmt.Sprint("value=", value))
	}
	for _, kind := range append(list(schema, "type"), at(schema, "type")) {
		if kind, ok := kind.(string); ok {
			f.add(subject, "type="+kind)
		}
	}
}
