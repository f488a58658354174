package powerfs

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"shardstream/test/harness/form"
)

// TestBbolt cuts the power under a process that commits to a memory-mapped bbolt database. After
// each restart, the database must be intact and have all reported commits. On a disk that ignores
// syncs, commits must be missing, otherwise this test detects nothing.
func TestBbolt(t *testing.T) {
	rounds := form.Size(4, 15)
	p := mounted(t)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 1))
	reported := uint64(0)
	for round := range rounds {
		has, now, err := commits(t, p, random.IntN(200), Loss{Torn: round%3 > 0, Seed: random.Uint64()})
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		if has < reported {
			t.Fatalf("round %d: %d commits, but %d were reported", round, has, reported)
		}
		reported = now
	}
	t.Logf("%d commits, %d power losses", reported, rounds)

	must(t, p.Lie(true))
	_, reported, err := commits(t, p, 100, Loss{})
	must(t, err, p.Heal())
	if has, _, err := commits(t, p, 0, Loss{}); err == nil && has >= reported {
		t.Errorf("%d commits, and %d were reported without a sync: this test detects nothing", has, reported)
	}
}

// commits runs commitForEver in a child process, and cuts the power after count further commits. It
// returns the first and the last commit count that the child printed.
func commits(t *testing.T, p *Process, count int, loss Loss) (has, reported uint64, err error) {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	cmd := exec.Command(self, filepath.Join(p.Dir, "db"))
	cmd.Env = append(os.Environ(), roleVar+"=bbolt")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdout, err := cmd.StdoutPipe()
	must(t, err, cmd.Start())
	lines := bufio.NewScanner(stdout)
	for n := 0; lines.Scan(); n++ {
		reported, err = strconv.ParseUint(lines.Text(), 10, 64)
		must(t, err)
		if n == 0 {
			has = reported
		}
		if n == count {
			must(t, p.PowerLoss(loss), cmd.Process.Kill())
		}
	}
	_ = cmd.Wait() // the process was killed, or stderr has its error
	must(t, p.PowerOn())
	if reported == 0 {
		return 0, 0, fmt.Errorf("the database does not open: %s", stderr.String())
	}
	return has, reported, nil
}

// commitForEver opens a database and commits to it until an error occurs. It prints the
// number of commits at the start and after each commit.
func commitForEver(name string) int {
	err := commit(name, os.Stdout)
	fmt.Fprintln(os.Stderr, err)
	return 1
}

var bucket = []byte("commits")

func commit(name string, reports io.Writer) error {
	db, err := bbolt.Open(name, 0o644, nil)
	if err != nil {
		return err
	}
	if err := syncPath(filepath.Dir(name)); err != nil {
		return err
	}
	n := uint64(0)
	err = db.Update(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			return err
		}
		b, err := tx.CreateBucketIfNotExists(bucket)
		if err != nil {
			return err
		}
		// Commit n writes key n, so the keys must run from 1 without a gap.
		return b.ForEach(func(k, v []byte) error {
			if n++; binary.BigEndian.Uint64(k) != n || len(v) != valueSize(n) || v[0] != byte(n) {
				return fmt.Errorf("key %x with %d bytes, want key %d", k, len(v), n)
			}
			return nil
		})
	})
	for ; err == nil; n++ {
		if n > 0 {
			if _, err := fmt.Fprintln(reports, n); err != nil {
				return err
			}
		}
		err = db.Update(func(tx *bbolt.Tx) error {
			k, v := binary.BigEndian.AppendUint64(nil, n+1), make([]byte, valueSize(n+1))
			v[0] = byte(n + 1)
			return tx.Bucket(bucket).Put(k, v)
		})
	}
	return err
}

// valueSize returns the size of a commit's value. Some values are larger than a page.
func valueSize(n uint64) int { return 1 + int(n*n%9973) }
