package deployment

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"unicode"

	"shardstream/internal/lazy"
)

// Extra files are those that the operator puts into files/broker and files/gateway of the cluster's directory, for the
// bundles.

const (
	// filesDir has a directory of extra files for each service. It has this name in a Directory, in a bundle and in ConfigDir.
	filesDir = "files"
	// maxExtraSize limits the extra files together, so that a machine accepts the bundle.
	maxExtraSize = maxBundleSize / 2
)

var (
	// leftover matches hidden files and backup copies, which may have revoked secrets.
	leftover = lazy.Regexp(`^[.#]|~$|\.(bak|old|orig|rej|save|sw[op]|tmp\d*|replaced)(\.\d+)?$`)
	// misnamedEnvironment matches files that were probably meant as the environment file.
	misnamedEnvironment = lazy.Regexp(`(?i)^env(ironment)?(\.\w+)?$|\.env$`)
)

// serviceOf returns the service to which an extra file belongs. It rejects names that lead out of that service's directory.
func serviceOf(name string) (_ service, isExtra bool) {
	for _, s := range services {
		if strings.HasPrefix(name, s.filesDir()+"/") && fs.ValidPath(name) && !strings.ContainsFunc(name, unicode.IsControl) {
			return s, true
		}
	}
	return service{}, false
}

// ownerOf returns the only user that may read a file, or "" if no bundle may have that file.
func ownerOf(name string) string {
	if s, isExtra := serviceOf(name); isExtra {
		return s.user
	}
	return owners[name]
}

// isWithin reports whether name is dir, or lies below it.
func isWithin(name, dir string) bool {
	return dir != "" && strings.HasPrefix(path.Clean(name)+"/", strings.TrimSuffix(path.Clean(dir), "/")+"/")
}

func isWithinAny(name string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return isWithin(name, dir) })
}

// readExtraFiles returns the extra files by their names in a bundle. It follows symbolic links to files.
func (d *Directory) readExtraFiles() (map[string][]byte, error) {
	entries, _ := os.ReadDir(d.Path(filesDir)) // the walks report errors
	for _, e := range entries {
		if !slices.ContainsFunc(services, func(s service) bool { return s.role == e.Name() }) {
			d.Warnings.add("%s is not bundled: move it to files/broker or files/gateway", d.Path(filesDir, e.Name()))
		}
	}
	files, room := make(map[string][]byte), maxExtraSize
	for _, s := range services {
		if _, err := os.Lstat(d.Path(s.filesDir())); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		err := fs.WalkDir(os.DirFS(d.path), s.filesDir(), func(name string, e fs.DirEntry, err error) error {
			switch {
			case err != nil:
			case leftover().MatchString(e.Name()):
				d.Warnings.add("%s is not bundled, because it is hidden or looks like a backup copy", d.Path(name))
				if e.IsDir() {
					return fs.SkipDir
				}
			case !e.IsDir():
				files[name], err = d.readExtraFile(name, room)
				room -= len(files[name])
			}
			if err != nil {
				return fmt.Errorf("%s: %w", d.Path(name), err)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return files, nil
}

func (d *Directory) readExtraFile(name string, room int) ([]byte, error) {
	s, isExtra := serviceOf(name)
	info, err := os.Stat(d.Path(name))
	switch {
	case err != nil:
		return nil, err
	case !isExtra:
		return nil, errors.New("a bundle can't have a file with this name")
	case !info.Mode().IsRegular():
		return nil, errors.New("want a regular file, or a symbolic link to one")
	case info.Size() > int64(room):
		return nil, fmt.Errorf("the files of a bundle may have at most %d MiB together", maxExtraSize>>20)
	}
	content, err := os.ReadFile(d.Path(name))
	if err != nil {
		return nil, err
	}
	if name == s.environmentFile() {
		return normalizeEnvironment(content)
	}
	if misnamedEnvironment().MatchString(path.Base(name)) {
		d.Warnings.add("%s sets no environment variables: only %s does", d.Path(name), d.Path(s.environmentFile()))
	}
	return content, nil
}
