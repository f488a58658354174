package sweep

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// mountLate hides each folder during one start. The node may refuse that start. When the folder is back, it
// hides all that the node has written in its place, and the node must serve all acknowledged records (I27, I28).
func mountLate(t *testing.T, brokers int, from *cluster, folders ...string) {
	t.Run("mount", func(t *testing.T) {
		for _, folder := range folders {
			for _, state := range []string{"absent", "empty"} {
				t.Run(strings.ReplaceAll(folder, "/", ":")+","+state, func(t *testing.T) {
					t.Parallel()
					c := newCluster(t, brokers, from)
					dir, away := filepath.Join(c.nodes[0].Dir, folder), filepath.Join(c.dir, "away")
					must(t, os.Rename(dir, away))
					if state == "empty" {
						must(t, os.Mkdir(dir, 0o700))
					}
					c.start(nil)
					if c.retry(c.patience(), c.ready) == nil {
						c.do(func() bool { return true }, c.put(kept, 0, 100), c.put(kept, 1, 100))
					}
					c.stop()
					must(t, os.RemoveAll(dir), os.Rename(away, dir))
					t.Logf("%+v", c.restartAndCount())
				})
			}
		}
	})
}
