package deployment

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"shardstream/internal/durable"
)

// backupSuffix marks the previous content of a file that the cluster's directory may no longer have.
const backupSuffix = ".replaced"

// change is a file that differs between the machine and the bundle.
type change struct {
	name      string
	old       []byte // nil if the file does not exist
	content   []byte // nil if the bundle no longer has the file
	edited    bool   // on the machine; deleting a file counts, because it may have held a revocation
	updated   bool   // in the bundle, since the last installation
	losesKeys bool   // the file is a keyring with an encryption key that the bundle lacks
	owner     Account
}

// mayKeep reports whether a local edit can stay without hiding anything that the bundle brings.
func (c change) mayKeep() bool { return c.edited && !c.updated && c.old != nil }

// compare returns the changes to make, and the paths of the files that keep their local edits. It compares three versions of
// each file: the machine's, the bundle's, and the last installed one, whose digest is in the receipt. A file is edited if the
// machine's version differs from the last installed one, and updated if the bundle's does.
func (in Installer) compare(b Bundle, last receipt) (changes []change, kept []string, _ error) {
	for _, name := range namesToCompare(b, last) {
		old, err := os.ReadFile(in.path(name))
		content, bundled := b.Files[name]
		_, isExtra := serviceOf(name)
		c := change{name: name, old: old, content: content, updated: !bundled || digest(content) != last.Files[name]}
		switch same := bundled && slices.Equal(old, content); {
		case errors.Is(err, fs.ErrNotExist) && !bundled:
			continue
		case errors.Is(err, fs.ErrNotExist):
			c.edited = last.Files[name] != ""
		case err != nil:
			return nil, nil, err
		case same && isExtra && last.Files[name] == "": // a file that was copied by hand gets its owner and mode
		case same:
			continue
		default:
			isExample := len(old) > 0 && string(old) == packaged[name]
			c.edited = digest(old) != last.Files[name] && !isExample
			c.losesKeys = isExtra && lacksKeys(old, slices.Collect(maps.Values(b.Files))...)
		}
		if c.mayKeep() && !in.Overwrite && !in.TakeOver {
			kept = append(kept, in.path(name))
			continue
		}
		if c.owner, err = in.System.LookupUser(ownerOf(name)); err != nil {
			return nil, nil, err
		}
		changes = append(changes, c)
	}
	return changes, kept, nil
}

// namesToCompare puts the extra files first, so that they are written before the settings that name them.
func namesToCompare(b Bundle, last receipt) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(b.Files)), maps.Keys(last.Files))
	names = slices.DeleteFunc(names, func(name string) bool {
		_, isExtra := serviceOf(name)
		return !isExtra
	})
	slices.Sort(names)
	return append(slices.Compact(names), slices.Sorted(maps.Keys(owners))...)
}

// listPaths returns the paths of the matching changes, for a message.
func (in Installer) listPaths(changes []change, matches func(change) bool) string {
	var paths []string
	for _, c := range changes {
		if matches(c) {
			paths = append(paths, in.path(c.name))
		}
	}
	return strings.Join(paths, ", ")
}

// checkConflicts returns an error if the changes would undo a local edit, or if the bundle is outdated. --overwrite allows
// both. At a machine's first bundle, only --take-over may replace an existing configuration.
func (in Installer) checkConflicts(b Bundle, last receipt, changes []change) error {
	conflicts := in.listPaths(changes, func(c change) bool { return c.edited && !c.mayKeep() })
	switch {
	case in.TakeOver:
	case last.Deployment == "" && conflicts != "":
		return errInUse("is already configured, in " + conflicts)
	case in.Overwrite:
	case !b.follows(last.Manifest):
		return errOutdated(in.listPaths(changes, func(c change) bool { return c.old != nil }))
	case conflicts != "":
		return fmt.Errorf("the bundle would undo changes that were made on this machine to %s. Nothing has changed. "+
			"Make those changes in the cluster's directory too, run 'cluster init', and install the new bundle with --overwrite", conflicts)
	}
	return nil
}

func errOutdated(differing string) error {
	const problem = "this bundle is older than the installed one, or comes from an outdated copy of the cluster's directory, " +
		"so it may bring back revoked keys and drop newer ones. Nothing has changed. Install the current bundle"
	if differing == "" {
		return errors.New(problem + ", or add --overwrite")
	}
	return fmt.Errorf("%s. If it is lost, copy this machine's newer keys, roles, settings and extra files into the directory, "+
		"run 'cluster init', and add --overwrite. These files differ: %s", problem, differing)
}

// backUp saves a file's content for root alone, and returns the copy's path. An earlier copy at that path gets a number.
func (in Installer) backUp(c change) (string, error) {
	path := in.path(c.name) + backupSuffix
	earlier, err := os.ReadFile(path)
	if err == nil && !slices.Equal(earlier, c.old) {
		err = keepNumbered(path, earlier)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return path, err
	}
	return path, durable.WriteFile(path, c.old)
}

// keepNumbered writes content to the first free one of path.2, path.3 and so on, unless one of them has it.
func keepNumbered(path string, content []byte) error {
	for n := 2; ; n++ {
		numbered := fmt.Sprintf("%s.%d", path, n)
		present, err := os.ReadFile(numbered)
		if errors.Is(err, fs.ErrNotExist) {
			return durable.WriteFile(numbered, content)
		}
		if err != nil || slices.Equal(present, content) {
			return err
		}
	}
}

func (in Installer) write(c change, result *Result) error {
	path := in.path(c.name)
	if err := makePublicDir(filepath.Dir(path)); err != nil {
		return err
	}
	if err := durable.Replace(path, c.content, func(f *os.File) error { return f.Chown(c.owner.UID, c.owner.GID) }); err != nil {
		return err
	}
	result.Written = append(result.Written, path)
	return nil
}

// remove deletes an extra file that the bundle no longer has.
func (in Installer) remove(s *server, name string, result *Result) error {
	// needsRestart judges by modification times, and a deleted file has none. Touch the config file instead.
	if name == s.environmentFile() {
		if err := os.Chtimes(in.path(s.configFile()), time.Time{}, time.Now()); err != nil {
			return err
		}
	}
	if err := os.Remove(in.path(name)); err != nil {
		return err
	}
	result.Removed = append(result.Removed, in.path(name))
	return durable.SyncDir(filepath.Dir(in.path(name)))
}

// warnOfUnmanagedFiles names the files below filesDir that no bundle has installed, including saved copies of secrets.
func (in Installer) warnOfUnmanagedFiles(r receipt, warnings *Warnings) {
	_ = fs.WalkDir(os.DirFS(in.path("")), filesDir, func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && r.Files[name] == "" {
			warnings.add("%s is not in the bundle: copy it into the cluster's directory if you need it, or else delete it", in.path(name))
		}
		return nil
	})
}

// makePublicDir durably creates a directory that the services can enter, but not change.
func makePublicDir(path string) error {
	if _, err := os.Stat(filepath.Dir(path)); errors.Is(err, fs.ErrNotExist) {
		if err := makePublicDir(filepath.Dir(path)); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(path, 0o755); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(path))
}
