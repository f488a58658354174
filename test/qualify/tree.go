package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

// tree is the state of the working directory.
type tree struct {
	history  []string             // the commit and its ancestors, each before its parents
	codeHash string               // of the commit's files, except for Markdown
	changes  string               // as git status prints them
	modified map[string]time.Time // of each tracked file, which reveals an edit that was undone
}

func (t tree) head() string { return t.history[0] }

func readTree(ctx context.Context) (tree, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	var outputs [4]string
	for i, args := range []string{"rev-list --topo-order HEAD", "status --porcelain --untracked-files=all", "ls-files -z", "ls-tree -r -z HEAD"} {
		cmd := exec.CommandContext(ctx, "git", strings.Fields("--no-optional-locks "+args)...)
		cmd.Stderr = os.Stderr
		out, err := cmd.Output()
		if err != nil {
			return tree{}, fmt.Errorf("git %s: %w", args, err)
		}
		outputs[i] = strings.TrimRight(string(out), "\n\x00")
	}
	t := tree{strings.Fields(outputs[0]), hashCode(outputs[3]), outputs[1], make(map[string]time.Time)}
	for file := range strings.SplitSeq(outputs[2], "\x00") {
		if info, err := os.Lstat(file); err == nil { // changes has the missing files
			t.modified[file] = info.ModTime()
		}
	}
	return t, nil
}

// hashCode hashes the output of git ls-tree. Markdown in testdata counts as code.
func hashCode(entries string) string {
	hash := sha256.New()
	for entry := range strings.SplitSeq(entries, "\x00") {
		if !strings.HasSuffix(entry, ".md") || strings.Contains(entry, "testdata/") {
			fmt.Fprintln(hash, entry)
		}
	}
	return fmt.Sprintf("%.16x", hash.Sum(nil))
}

// unchanged returns an error if the working directory has changed since t was read.
func (t tree) unchanged(ctx context.Context) error {
	now, err := readTree(ctx)
	switch {
	case err != nil:
		return err
	case now.head() != t.head():
		return fmt.Errorf("the tree changed during the run: it is now at %.8s", now.head())
	case now.changes != t.changes:
		return fmt.Errorf("the tree changed during the run: %s", strings.Join(strings.Fields(now.changes), " "))
	}
	for file, at := range t.modified {
		if !now.modified[file].Equal(at) {
			return fmt.Errorf("the tree changed during the run: %s was written", file)
		}
	}
	return nil
}
