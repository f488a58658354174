package powerfs

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"pgregory.net/rapid"
)

// modelFile is a file's current content, and its content at the last sync.
type modelFile struct{ now, synced []byte }

// modelDir is a directory: its durable files, the current ones, and the changes between them.
type modelDir struct {
	durable, now map[string]*modelFile
	ops          []*modelOp
}

type modelOp struct {
	dir    *modelDir
	name   string
	to     *modelFile
	joined bool     // happens together with the previous op
	twin   *modelOp // the other half of a rename to another directory
}

func (d *modelDir) change(name string, to *modelFile) *modelOp {
	op := &modelOp{dir: d, name: name, to: to}
	d.ops = append(d.ops, op)
	set(d.now, name, to)
	return op
}

func set(names map[string]*modelFile, name string, f *modelFile) {
	delete(names, name)
	if f != nil {
		names[name] = f
	}
}

func (d *modelDir) sync() {
	for _, op := range d.ops {
		if twin := op.twin; twin != nil {
			other := twin.dir
			set(other.durable, twin.name, twin.to)
			at := slices.Index(other.ops, twin)
			other.ops = append(slices.DeleteFunc(slices.Clone(other.ops[:at]), func(o *modelOp) bool {
				if o.name == twin.name && o.twin != nil {
					o.twin.twin = nil
				}
				return o.name == twin.name
			}), other.ops[at+1:]...)
			twin.twin = nil
		}
	}
	d.durable, d.ops = maps.Clone(d.now), nil
}

// states returns all states in which a power loss may leave the directory.
func (d *modelDir) states() []map[string]*modelFile {
	all := []map[string]*modelFile{maps.Clone(d.durable)}
	state := maps.Clone(d.durable)
	for i, op := range d.ops {
		set(state, op.name, op.to)
		if i+1 == len(d.ops) || !d.ops[i+1].joined {
			all = append(all, maps.Clone(state))
		}
	}
	return all
}

// model compares a mount with what its files should be.
type model struct {
	t    *rapid.T
	p    *Process
	path string
	dirs map[string]*modelDir
}

func (m *model) dir() (string, *modelDir) {
	name := rapid.SampledFrom([]string{"d", "e"}).Draw(m.t, "directory")
	return filepath.Join(m.path, name), m.dirs[name]
}

func (m *model) name() string { return rapid.SampledFrom([]string{"x", "y", "z"}).Draw(m.t, "name") }

// existing chooses a file that exists.
func (m *model) existing() (string, *modelDir, string, *modelFile) {
	at, d := m.dir()
	if len(d.now) == 0 {
		m.t.Skip("an empty directory")
	}
	name := rapid.SampledFrom(slices.Sorted(maps.Keys(d.now))).Draw(m.t, "file")
	return filepath.Join(at, name), d, name, d.now[name]
}

func (m *model) create(*rapid.T) {
	at, d := m.dir()
	name := m.name()
	f, err := os.OpenFile(filepath.Join(at, name), os.O_CREATE|os.O_RDWR, 0o644)
	must(m.t, err)
	must(m.t, f.Close())
	if d.now[name] == nil {
		d.change(name, &modelFile{})
	}
}

func (m *model) write(*rapid.T) {
	at, _, _, file := m.existing()
	p := bytes.Repeat([]byte{rapid.Byte().Draw(m.t, "fill")}, rapid.IntRange(1, 2*blockSize).Draw(m.t, "length"))
	off := rapid.IntRange(0, 3*blockSize).Draw(m.t, "offset")
	f, err := os.OpenFile(at, os.O_RDWR, 0)
	must(m.t, err)
	_, err = f.WriteAt(p, int64(off))
	must(m.t, err)
	must(m.t, f.Close())
	file.now = written(file.now, p, off)
}

func (m *model) truncate(*rapid.T) {
	at, _, _, file := m.existing()
	size := rapid.IntRange(0, 3*blockSize).Draw(m.t, "size")
	must(m.t, os.Truncate(at, int64(size)))
	file.now = truncated(file.now, size)
}

func (m *model) sync(*rapid.T) {
	at, _, _, file := m.existing()
	must(m.t, syncPath(at))
	file.synced = file.now
}

func (m *model) syncDir(*rapid.T) {
	at, d := m.dir()
	must(m.t, syncPath(at))
	d.sync()
}

func (m *model) remove(*rapid.T) {
	at, d, name, _ := m.existing()
	must(m.t, os.Remove(at))
	d.change(name, nil)
}

func (m *model) rename(*rapid.T) {
	at, from, name, file := m.existing()
	toDir, to := m.dir()
	newName := m.name()
	must(m.t, os.Rename(at, filepath.Join(toDir, newName)))
	if to.now[newName] == file {
		return // both names are the same file, so nothing happens
	}
	arrival := to.change(newName, file)
	departure := from.change(name, nil)
	if from == to {
		departure.joined = true
	} else {
		arrival.twin, departure.twin = departure, arrival
	}
}

type seenFile struct {
	data  []byte
	inode uint64
}

func (m *model) look() map[string]map[string]seenFile {
	seen := map[string]map[string]seenFile{}
	for name := range m.dirs {
		seen[name] = map[string]seenFile{}
		entries, err := os.ReadDir(filepath.Join(m.path, name))
		must(m.t, err)
		for _, e := range entries {
			info, err := e.Info()
			must(m.t, err)
			data, err := os.ReadFile(filepath.Join(m.path, name, e.Name()))
			must(m.t, err)
			seen[name][e.Name()] = seenFile{data, info.Sys().(*syscall.Stat_t).Ino}
		}
	}
	return seen
}

func (m *model) check(*rapid.T) {
	for name, files := range m.look() {
		if wrong := differs(files, m.dirs[name].now, func(got []byte, f *modelFile) string {
			if !bytes.Equal(got, f.now) {
				return "does not have what was written"
			}
			return ""
		}); wrong != "" {
			m.t.Fatalf("%s: %s", name, wrong)
		}
	}
}

// differs returns how a directory differs from a state, "" if it does not.
func differs(seen map[string]seenFile, state map[string]*modelFile, file func([]byte, *modelFile) string) string {
	for name := range state {
		if _, there := seen[name]; !there {
			return name + " is missing"
		}
	}
	for name, got := range seen {
		if state[name] == nil {
			return name + " should not exist"
		}
		if wrong := file(got.data, state[name]); wrong != "" {
			return name + ": " + wrong
		}
	}
	return ""
}

// powerLoss cuts the power, checks what is left, and continues from there.
func (m *model) powerLoss(t *rapid.T) {
	loss := Loss{Torn: rapid.Bool().Draw(t, "torn"), Seed: rapid.Uint64().Draw(t, "seed")}
	must(m.t, m.p.PowerLoss(loss))
	must(m.t, m.p.PowerOn())
	left := m.look()
	allowed := func(got []byte, f *modelFile) string {
		if loss.Torn {
			return torn(got, f.now, f.synced)
		}
		if !bytes.Equal(got, f.synced) {
			return "does not have what was synced"
		}
		return ""
	}
	for name, d := range m.dirs {
		states := d.states()
		if !loss.Torn {
			states = states[:1]
		}
		var why []string
		found := false
		for i, state := range states {
			wrong := differs(left[name], state, allowed)
			if wrong == "" {
				found = true
				break
			}
			why = append(why, fmt.Sprintf("after %d changes: %s", i, wrong))
		}
		if !found {
			m.t.Fatalf("%s: a power loss must not leave this state: %v", name, why)
		}
	}
	// Continue with the files that are left. A rename to another directory may have
	// left a file in both.
	files := map[uint64]*modelFile{}
	for name, d := range m.dirs {
		d.now, d.ops = map[string]*modelFile{}, nil
		for file, seen := range left[name] {
			if files[seen.inode] == nil {
				files[seen.inode] = &modelFile{seen.data, seen.data}
			}
			d.now[file] = files[seen.inode]
		}
		d.durable = maps.Clone(d.now)
	}
}

// TestModel runs random operations on a mount and on a model. Programs must see what they
// wrote. After a power loss, synced data must exist, and unsynced data may exist, with each
// sector old or new.
func TestModel(t *testing.T) {
	p := mounted(t)
	round := 0
	rapid.Check(t, func(t *rapid.T) {
		round++
		m := &model{t: t, p: p, path: filepath.Join(p.Dir, fmt.Sprint(round)), dirs: map[string]*modelDir{}}
		must(m.t, os.Mkdir(m.path, 0o755))
		must(m.t, syncPath(p.Dir))
		for _, name := range []string{"d", "e"} {
			must(m.t, os.Mkdir(filepath.Join(m.path, name), 0o755))
			m.dirs[name] = &modelDir{durable: map[string]*modelFile{}, now: map[string]*modelFile{}}
		}
		must(m.t, syncPath(m.path))
		defer func() { must(m.t, os.RemoveAll(m.path)) }()
		t.Repeat(map[string]func(*rapid.T){
			"create": m.create, "write": m.write, "write more": m.write, "truncate": m.truncate, "sync": m.sync,
			"sync directory": m.syncDir, "remove": m.remove, "rename": m.rename, "rename again": m.rename,
			"power loss": m.powerLoss, "": m.check,
		})
	})
}
