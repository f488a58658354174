package mutants

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

const modulePrefix = "shardstream/"

// Sources describes the packages of the repository.
type Sources struct {
	root     string
	packages map[string]goPackage // by directory, relative to root
}

type goPackage struct {
	ImportPath                         string
	Imports, TestImports, XTestImports []string
	GoFiles, SFiles, EmbedFiles        []string
	TestGoFiles, XTestGoFiles          []string
}

// ListSources asks the go command for the packages of the repository in root.
func ListSources(root string) (Sources, error) {
	const fields = "ImportPath,Imports,TestImports,XTestImports,GoFiles,SFiles,EmbedFiles,TestGoFiles,XTestGoFiles"
	cmd := exec.Command("go", "list", "-json="+fields, "./...")
	cmd.Dir, cmd.Stderr = root, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return Sources{}, fmt.Errorf("go list: %w", err)
	}
	s := Sources{root, make(map[string]goPackage)}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		var p goPackage
		if err := d.Decode(&p); err != nil {
			return Sources{}, fmt.Errorf("go list: %w", err)
		}
		s.packages[strings.TrimPrefix(p.ImportPath, modulePrefix)] = p
	}
	return s, nil
}

// reachable returns the directories of the repository's packages among the import paths and their dependencies.
func (s Sources) reachable(paths ...string) map[string]bool {
	dirs := make(map[string]bool)
	for ; len(paths) > 0; paths = paths[1:] {
		if dir, ours := strings.CutPrefix(paths[0], modulePrefix); ours && !dirs[dir] {
			dirs[dir] = true
			paths = append(paths, s.packages[dir].Imports...)
		}
	}
	return dirs
}
