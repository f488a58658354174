package serve

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"shardstream/cmd/internal/cli"
	"shardstream/gateway/access/credentials"
	"shardstream/gateway/cluster/brokers"
	"shardstream/test/harness/idp"
	"shardstream/test/harness/testkit"
)

var must = testkit.Must

// watchedKeys is a credentials file that a gateway follows. It needs synctest.
type watchedKeys struct {
	t       *testing.T
	dir     string
	current func() *credentials.Set
	report  brokers.File
}

// watchKeys writes the files, of which keys.yaml is the credentials file.
func watchKeys(t *testing.T, files map[string]string) *watchedKeys {
	w := &watchedKeys{t: t, dir: t.TempDir()}
	for name, text := range files {
		w.write(name, text)
	}
	ctx, stop := context.WithCancel(t.Context())
	e := &cli.Env{Ctx: ctx, Log: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()}
	t.Cleanup(func() {
		stop()
		e.Wait()
	})
	flags := authFlags{Auth: "sigv4", Credentials: filepath.Join(w.dir, "keys.yaml")}
	var err error
	w.current, err = flags.open(e, &w.report)
	must(t, err)
	return w
}

func (w *watchedKeys) write(name, text string) { writeFile(w.t, filepath.Join(w.dir, name), text) }

func (w *watchedKeys) remove(name string) { must(w.t, os.Remove(filepath.Join(w.dir, name))) }

// expect checks the keys A and B with their secrets, and whether the file counts as faulty.
func (w *watchedKeys) expect(want string) {
	w.t.Helper()
	time.Sleep(3 * time.Second) // simulated time
	var got []string
	for _, name := range []string{"A", "B"} {
		if c := w.current().Find([]byte(name)); c != nil {
			got = append(got, name+"="+c.Secret.Key)
		}
	}
	if w.report.Faulty() {
		got = append(got, "faulty")
	}
	if strings.Join(got, " ") != want {
		w.t.Errorf("got %q, want %q", got, want)
	}
}

func TestUnusableFileRevokesOnlyWhatAnEditRemoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const a, b = "keys:\n- {access-key: A, secret-key: a}\n", "- {access-key: B, secret-key: b}\n"
		w := watchKeys(t, map[string]string{"keys.yaml": a + b})
		for _, step := range [][2]string{
			{"", "A=a B=b faulty"},
			{a + b[:20], "A=a B=b faulty"},
			{a + "oops: [\n", "A=a faulty"},
			{"\n", "A=a faulty"},
			{a + b + "oops: [\n", "A=a B=b faulty"},
			{"# keys:\n", "faulty"},
			{a + b, "A=a B=b"},
			{a + "- {access-key: B, secret-key: '${B}'}\n", "A=a faulty"},
		} {
			w.write("keys.yaml", step[0])
			w.expect(step[1])
		}
		w.remove("keys.yaml")
		w.expect("A=a faulty")
	})
}

func TestSecretKeyFileIsFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = "keys:\n- {access-key: A, secret-key-file: a}\n- {access-key: B, secret-key: b}\n"
		w := watchKeys(t, map[string]string{"keys.yaml": keys, "a": "first\n"})
		w.expect("A=first B=b")
		first := w.report.Digest()
		for _, step := range [][2]string{
			{"\ufeffsecond\r\n", "A=second B=b"},
			{"", "B=b faulty"},
			{"two\nlines\n", "B=b faulty"},
			{"${SECRET}", "B=b faulty"},
			{"third", "A=third B=b"},
		} {
			w.write("a", step[0])
			w.expect(step[1])
		}
		if w.report.Digest() == first {
			t.Error("the status would miss a gateway with an old secret")
		}
		w.remove("a")
		w.expect("B=b faulty")

		// Kubernetes replaces the files of a Secret by swapping a link.
		must(t, os.Symlink("data/a", filepath.Join(w.dir, "a")))
		for _, version := range []string{"v1", "v2"} {
			must(t, os.Mkdir(filepath.Join(w.dir, version), 0o700))
			w.write(version+"/a", version)
			must(t, os.Symlink(version, filepath.Join(w.dir, "next")))
			must(t, os.Rename(filepath.Join(w.dir, "next"), filepath.Join(w.dir, "data")))
			w.expect("A=" + version + " B=b")
		}

		w.write("keys.yaml", keys+"oops: [\n")
		w.expect("A=v2 B=b faulty")
		for _, secret := range []string{"v3", "", "v3"} {
			w.write("v2/a", secret)
			w.expect("B=b faulty")
		}
		w.write("keys.yaml", keys)
		w.expect("A=v3 B=b")
	})
}

func TestGainsWaitForAnIssuersFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const key = "keys:\n- access-key: K\n  secret-key: s\n"
		ctx, stop := context.WithCancel(t.Context())
		e := &cli.Env{Ctx: ctx, Log: slog.New(slog.DiscardHandler), Metrics: prometheus.NewRegistry()}
		defer e.Wait()
		defer stop()
		path := filepath.Join(t.TempDir(), "keys")
		flags := authFlags{Auth: "sigv4", Credentials: path}
		writeFile(t, path, key+"  streams: [a]\n- {access-key: GONE, secret-key: s}\n")
		current, err := flags.open(e, new(brokers.File))
		must(t, err)
		check := func(complete bool) {
			t.Helper()
			time.Sleep(time.Minute)
			s := current()
			if free := s.Find([]byte("K")).IsLocalAndUnrestricted(""); free != complete || (s.Missing == nil) != complete || s.HasOwner("GONE") {
				t.Errorf("complete %v: %d keys, K is free: %v, missing values %v", complete, s.Len(), free, s.Missing)
			}
		}
		writeFile(t, path+".new", "issuers: [{url: i, audience: a, jwks-file: keys.jwks}]\n"+key+"...\n")
		must(t, os.Rename(path+".new", path))
		check(false)
		if _, err := flags.open(e, new(brokers.File)); err == nil || !strings.Contains(err.Error(), "keys.jwks") {
			t.Errorf("a start says %v", err)
		}
		writeFile(t, path+".jwks", string(idp.New("i").KeySet()))
		check(true)
	})
}

func TestMissingLineWidensNoKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const short = "keys:\n- access-key: A\n  secret-key: s\n"
		const whole = short + "  streams: [a]\n"
		w := watchKeys(t, map[string]string{"keys.yaml": whole})
		for _, step := range []struct {
			text, state    string
			isUnrestricted bool
		}{
			{whole, "A=s", false},
			{short, "A=s faulty", false},
			{short + "  # only a\n", "A=s faulty", false},
			{short + "- {access-key: B, secret-key: b}\n", "A=s faulty", false},
			{short + "  streams: ['*']\n", "A=s", false},
			{short + "...\n", "A=s", true},
			{short, "A=s", true},
		} {
			w.write("keys.yaml", step.text)
			w.expect(step.state)
			if got := w.current().Find([]byte("A")).IsUnrestricted(""); got != step.isUnrestricted {
				t.Errorf("%q: the key is unrestricted: %v", step.text, got)
			}
		}
	})
}

func TestNewKeyIsJudgedByTheFileAndNotByItsName(t *testing.T) {
	const a, b = "keys:\n- {access-key: A, secret-key: a}\n", "- access-key: B\n  secret-key: "
	for name, steps := range map[string][][2]string{
		"a deleted key returns with a new secret": {{a + b + "old\n  streams: [b]\n", "A=a B=old"}, {a, "A=a"}, {a + b + "new\n", "A=a B=new"}},
		"a slow writer reaches a key":             {{a + b + "old\n  streams: [b]\n", "A=a B=old"}, {a, "A=a"}, {a + b + "old\n", "A=a faulty"}},
		"the end marker is lost": {
			{a + "...\n", "A=a"}, {a + b + "new\n", "A=a faulty"}, {a + b + "new\n# only b\n", "A=a faulty"}, {a + b + "new\n...\n", "A=a B=new"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := watchKeys(t, map[string]string{"keys.yaml": steps[0][0]})
				for _, step := range steps {
					w.write("keys.yaml", step[0])
					w.expect(step[1])
				}
			})
		})
	}
}

// writeFile replaces a file by a rename, as Kubernetes and many editors do.
func writeFile(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.WriteFile(path+"~", []byte(text), 0o600))
	must(t, os.Rename(path+"~", path))
}
