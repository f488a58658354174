package main

import (
	"archive/zip"
	"compress/gzip"
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// TestNewestModel fails if the newest botocore has an operation, member or enum value that is neither
// in gateway/kinesis nor in leftOut. The gateway's TestEveryOperationIsServed checks that each
// generated operation has a handler.
func TestNewestModel(t *testing.T) {
	wheel := newestBotocore(t)
	t.Log(filepath.Base(wheel))
	m, err := parse(modelIn(t, wheel))
	if err != nil {
		t.Fatal(err)
	}
	ours := declared(t, "../../gateway/kinesis/types_gen.go", nil)
	for _, name := range declared(t, "newest.go", m.types()) {
		if !slices.Contains(ours, name) {
			t.Errorf("AWS added %s: serve it (gateway/DESIGN.md), or add it to leftOut in overrides.go", name)
		}
	}
}

// newestBotocore downloads a wheel from pip's package index, and returns its path.
func newestBotocore(t *testing.T) string {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	dir := t.TempDir()
	out, err := exec.CommandContext(ctx, "python3", "-m", "pip", "download", "--quiet", "--disable-pip-version-check",
		"--retries=1", "--no-deps", "--only-binary=:all:", "--ignore-requires-python", "--dest", dir, "botocore").CombinedOutput()
	if err != nil {
		t.Skipf("SKIPPED: the check for changes of the Kinesis API needs python3, pip and a reachable package index: %v\n%s", err, out)
	}
	wheels, _ := filepath.Glob(filepath.Join(dir, "botocore-*.whl"))
	if len(wheels) != 1 {
		t.Fatalf("pip downloaded %q, want one wheel", wheels)
	}
	return wheels[0]
}

func modelIn(t *testing.T, wheel string) []byte {
	archive, err := zip.OpenReader(wheel)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	file, err := archive.Open("botocore/data/kinesis/2013-12-02/service-2.json.gz")
	if err != nil {
		t.Fatal(err)
	}
	text, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(text)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// declared returns the constants and struct fields of a Go file. If src is nil, it reads the file.
func declared(t *testing.T, file string, src any) (names []string) {
	tree, err := parser.ParseFile(token.NewFileSet(), file, src, 0)
	if err != nil {
		t.Fatal(err)
	}
	structure := ""
	for node := range ast.Preorder(tree) {
		switch n := node.(type) {
		case *ast.ValueSpec:
			names = append(names, n.Names[0].Name)
		case *ast.TypeSpec:
			structure = n.Name.Name
		case *ast.Field:
			names = append(names, structure+"."+n.Names[0].Name)
		}
	}
	return names
}
