package failback

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"shardstream/internal/parallel"
	"shardstream/test/harness/cluster"
	"shardstream/test/harness/proctest"
)

// These streams get their records from consumers.
const (
	failureStream = "failures"
	springOutput  = "copy"
)

// stream is a stream with two shards and one consumer.
type stream struct {
	name                          string
	consumer                      consumer
	encrypted, limited, protected bool
}

// world has both sites, their clients, and the operator's shell.
type world struct {
	*ledger
	t        *testing.T
	page     page
	a, b     *securedSite
	handlers map[*securedSite]*handler
	streams  []stream
	workDir  string   // of the shell
	env      []string // of the shell

	outgrowsLimit bool        // the size limit of the first stream deletes records during the outage
	acceptsPoison atomic.Bool // the queue workers no longer fail
}

// newWorld starts both sites. Only site A has streams.
func newWorld(t *testing.T, brokers, streams int) *world {
	w := &world{
		t: t, page: currentPage, a: newSite(t, "site-a", brokers), b: newSite(t, "site-b", brokers), handlers: map[*securedSite]*handler{}, workDir: t.TempDir(),
		ledger: &ledger{bucket: filepath.Join(t.TempDir(), "lake"), numbers: map[record]string{}, processed: map[record]int{}},
	}
	bin := t.TempDir()
	must(t, os.Mkdir(w.bucket, 0o700), os.Symlink(program, filepath.Join(bin, "shardstream")))
	awsConfig := filepath.Join(t.TempDir(), "config")
	must(t, os.WriteFile(awsConfig, []byte(w.a.Profile(w.a.name)+w.b.Profile(w.b.name)), 0o600))
	w.env = proctest.ClientEnv("", "", "AWS_CONFIG_FILE="+awsConfig, "PATH="+bin+":"+os.Getenv("PATH"))

	lakeRole := fmt.Sprintf(`  - {arn: "arn:aws:iam::000000000000:role/lake", endpoint: "file://%s", buckets: [lake]}`, filepath.Dir(w.bucket))
	for _, s := range []*securedSite{w.a, w.b} {
		w.handlers[s] = &handler{ledger: w.ledger}
		function := httptest.NewServer(w.handlers[s])
		t.Cleanup(function.Close)
		s.GatewayFlags = append(s.GatewayFlags, "--function", "charge=http+"+function.URL)
		s.UseRoles(w.other(s).rolesFile() + lakeRole)
	}
	cluster.Serve(t, append(w.a.Nodes(), w.b.Nodes()...)...)

	proctest.CreateStream(t, w.a.Client(), failureStream, 1)
	proctest.CreateStream(t, w.a.Client(), springOutput, 1)
	for i := range streams {
		st := stream{fmt.Sprint("stream-", i), consumers[i%len(consumers)], i%2 == 0, i%3 == 0, i%7 < 2}
		if i == 0 {
			st.name = "orders" // as in the page's examples
		}
		w.streams = append(w.streams, st)
	}
	errs := make([]error, streams)
	parallel.Each(w.streams, len(consumers), func(i int, st stream) { errs[i] = w.create(st) })
	must(t, errs...)
	return w
}

func (w *world) other(s *securedSite) *securedSite {
	if s == w.a {
		return w.b
	}
	return w.a
}

func (w *world) create(st stream) (err error) {
	run := func(arguments string) {
		if err == nil {
			_, err = w.shell(w.t.Context(), "shardstream "+strings.ReplaceAll(arguments, "NAME", st.name)+" --profile site-a")
		}
	}
	run("stream create NAME --shards 2")
	if st.encrypted {
		run("stream encryption NAME on --key-id alias/shop")
	}
	if st.limited {
		run("stream retention NAME --max-size 4MiB --yes")
	}
	if st.protected {
		run("stream protect NAME")
	}
	switch {
	case st.consumer == byMapping:
		run(`mapping create charge NAME --from trim-horizon --filter '{"data":{"status":["paid","poison"]}}' ` +
			"--retries 1 --bisect --on-failure " + failureStream)
	case st.consumer == byQueue:
		run("queue create NAME NAME --from trim-horizon --visibility 2s --max-receives 3")
	case st.consumer == byChannel:
		run("channel create NAME NAME --from trim-horizon --bucket lake --role lake --freshness 3s")
	case !withJava:
		return errors.Join(err, w.a.createLeaseTable(st.leaseLayout()))
	}
	return err
}

// shell runs a command line without a terminal, and returns its stdout. It kills the command when ctx ends.
func (w *world) shell(ctx context.Context, line string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, proctest.MaxWait)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+line)
	cmd.Dir, cmd.Env, cmd.Stderr = w.workDir, w.env, &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", line, err, out, &stderr)
	}
	return string(out), err
}

// run requires a command line to succeed.
func (w *world) run(line string) string {
	w.t.Helper()
	out, err := w.shell(w.t.Context(), line)
	must(w.t, err)
	return out
}

func (w *world) runAt(s *securedSite, arguments string) string {
	w.t.Helper()
	return w.run("shardstream " + arguments + " --profile " + s.name)
}

// retry repeats a command line until it succeeds.
func (w *world) retry(line string) {
	w.t.Helper()
	proctest.Eventually(w.t, func() error {
		_, err := w.shell(w.t.Context(), line)
		return err
	})
}

// putToEach puts a few records into each stream.
func (w *world) putToEach(s *securedSite, p phase) {
	for _, st := range w.streams {
		proctest.Eventually(w.t, func() error { return w.put(s, st, p, paid, paid, paid, paid, paid, cancelled) })
	}
}

// startProducers keeps putting records into each stream, even while the site is down or fenced.
func (w *world) startProducers(s *securedSite, p phase) (stop func()) {
	return repeat(w.t, func() {
		for _, st := range w.streams {
			_ = w.put(s, st, p, paid, cancelled) // the ledger has only acknowledged records
		}
	})
}
