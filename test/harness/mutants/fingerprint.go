package mutants

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
)

// Fingerprint returns a hash of the mutant, the packages that it edits, and the tests in testDirs, which are relative to
// the repository. `make qualify` reruns a mutant only if its fingerprint has changed.
func (s Sources) Fingerprint(m Mutant, testDirs ...string) (string, error) {
	var files []string
	for _, e := range m.Edits {
		files = append(files, e[0])
		files = append(files, s.codeFiles(path.Dir(e[0]))...)
	}
	for _, dir := range testDirs {
		tests, err := s.testFiles(dir)
		if err != nil {
			return "", err
		}
		files = append(files, tests...)
	}
	slices.Sort(files)
	hash := sha256.New()
	fmt.Fprintf(hash, "%q\n", m)
	for _, file := range slices.Compact(files) {
		content, err := os.ReadFile(filepath.Join(s.root, file))
		if err != nil {
			return "", err
		}
		fmt.Fprintf(hash, "%q %x\n", file, sha256.Sum256(content))
	}
	return fmt.Sprintf("%.16x", hash.Sum(nil)), nil
}

func (s Sources) codeFiles(dir string) []string {
	p := s.packages[dir]
	return inDir(dir, slices.Concat(p.GoFiles, p.SFiles, p.EmbedFiles))
}

// testFiles returns a package's tests, their data and their helpers. A helper is a package that the tests
// depend on and the program does not.
func (s Sources) testFiles(dir string) ([]string, error) {
	p, ok := s.packages[dir]
	if !ok {
		return nil, fmt.Errorf("there is no package in %s", dir)
	}
	files := inDir(dir, slices.Concat(p.TestGoFiles, p.XTestGoFiles))
	program := s.reachable(modulePrefix + "cmd/shardstream")
	for dependency := range s.reachable(slices.Concat([]string{p.ImportPath}, p.TestImports, p.XTestImports)...) {
		if !program[dependency] {
			files = append(files, s.codeFiles(dependency)...)
		}
	}
	err := fs.WalkDir(os.DirFS(s.root), path.Join(dir, "testdata"), func(file string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files = append(files, file)
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return files, nil
	}
	return files, err
}

func inDir(dir string, names []string) (files []string) {
	for _, name := range names {
		files = append(files, path.Join(dir, name))
	}
	return files
}
