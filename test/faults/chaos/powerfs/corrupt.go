package powerfs

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

type Flip struct {
	Path   string // below the mount
	Offset int64
	Bit    int
}

// Cut describes a file that was shortened durably.
type Cut struct {
	Path     string
	Old, New int64 // sizes in bytes
}

// pick returns a random file that matches the pattern and has durable bytes.
func (d *disk) pick(pattern string, rng *rand.Rand) (*node, error) {
	var found []*node
	for _, n := range d.nodes {
		if !n.isDir() && n.names > 0 && n.content.floor > 0 && matches(pattern, n.path()) {
			found = append(found, n)
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("no file with durable bytes matches %q", pattern)
	}
	slices.SortFunc(found, func(a, b *node) int { return strings.Compare(a.path(), b.path()) })
	return found[rng.IntN(len(found))], nil
}

// flipTries is the maximum number of attempts to find a block that is not all zeros.
const flipTries = 1000

// flip inverts a durable bit. It prefers blocks that are not all zeros, because a bit in an
// unused part of a preallocated file would do no damage.
func (d *disk) flip(pattern string, seed uint64) (flip Flip, id uint64, err error) {
	rng := rand.New(rand.NewPCG(seed, 11))
	n, err := d.pick(pattern, rng)
	if err != nil {
		return Flip{}, 0, err
	}
	f, err := d.backing(n)
	if err != nil {
		return Flip{}, 0, err
	}
	defer d.release(n)
	for try := range flipTries {
		off := rng.Int64N(n.content.floor)
		var block [blockSize]byte
		if n.content.dirty[off/blockSize] != nil {
			continue // the next sync would overwrite the flipped bit
		}
		if err := n.content.durable(f, block[:], off/blockSize*blockSize); err != nil {
			return Flip{}, 0, err
		}
		if block == [blockSize]byte{} && try < flipTries-1 {
			continue
		}
		flip = Flip{Path: n.path(), Offset: off, Bit: rng.IntN(8)}
		b := []byte{block[off%blockSize] ^ 1<<flip.Bit}
		_, err := f.WriteAt(b, off)
		return flip, n.id, err
	}
	return Flip{}, 0, fmt.Errorf("%s has no durable byte", n.path())
}

// cut shortens a file by at least one byte.
func (d *disk) cut(pattern string, seed uint64) (c Cut, id uint64, err error) {
	rng := rand.New(rand.NewPCG(seed, 13))
	n, err := d.pick(pattern, rng)
	if err != nil {
		return Cut{}, 0, err
	}
	f, err := d.backing(n)
	if err != nil {
		return Cut{}, 0, err
	}
	defer d.release(n)
	c = Cut{Path: n.path(), Old: n.content.size, New: rng.Int64N(n.content.floor)}
	if err := n.content.cut(f, c.New); err != nil {
		return Cut{}, 0, err
	}
	d.used -= c.Old - c.New
	return c, n.id, nil
}
