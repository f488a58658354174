package readers

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"shardstream/test/harness/cluster"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// everyRecord has the flags with which `tail` and `search` print each user record. Only a condition makes them decode all
// forms, and each record of the events has this field.
var everyRecord = []string{"--json", "--where", "id"}

// addPrinted adds a line of `tail --json` or `search --json`, and returns its sequence number.
func (r *reader) addPrinted(line string) string {
	var printed struct {
		SequenceNumber, Data string
		DataBase64           []byte
	}
	if err := json.Unmarshal([]byte(line), &printed); err != nil {
		r.add([]byte(line))
		return ""
	}
	r.add(append([]byte(printed.Data), printed.DataBase64...))
	return printed.SequenceNumber
}

// startTail runs `tail`, and after an exit starts it again behind its last record, as a script would. A warning or an error
// is its problem until it has printed another record.
func startTail(r *reader) {
	from := r.w.fromFlag()
	r.repeat(time.Second, func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, program, append([]string{"tail", r.stream, "--from", from}, everyRecord...)...)
		cmd.Env = r.site().ClientEnv("SHARDSTREAM_ENDPOINT=" + r.w.gateway.Endpoint())
		var lastWarning error
		// With one writer for both, the lines keep their order.
		cmd.Stdout = proctest.EachLine(func(line string) {
			if strings.HasPrefix(line, "{") {
				from = "after:" + r.addPrinted(line)
				r.note(nil)
				return
			}
			lastWarning = errors.New(line)
			r.note(lastWarning)
		})
		cmd.Stderr = cmd.Stdout
		err := cmd.Run()
		return fmt.Errorf("tail has ended: %v: %v", err, lastWarning)
	})
}

func runTail(r *reader) error { return r.runCommand("tail", "--no-follow") }

func runSearch(r *reader) error { return r.runCommand("search") }

// runCommand returns an error only if the command does not end, or its exit status says that the result is incomplete.
func (r *reader) runCommand(args ...string) error {
	args = append(args, r.stream, "--from", r.w.fromFlag(), "--give-up-after", r.w.giveUpAfter.String())
	ctx, cancel := context.WithTimeout(r.w.t.Context(), r.w.interruptAfter)
	defer cancel()
	out, err := r.site().Use(ctx, append(args, everyRecord...)...)
	for line := range strings.Lines(out) {
		r.addPrinted(line)
	}
	if ctx.Err() != nil {
		return errors.New("the command still waits")
	}
	return err
}

// runBackup adds a backup to the event's location, restores it into a new node, and reads that node.
func runBackup(r *reader) error {
	ctx := r.w.t.Context()
	name, err := r.w.backUp()
	if err != nil {
		return err
	}
	restored := &cluster.Cluster{Dir: r.w.t.TempDir(), Program: program, BrokerFlags: cluster.SmallDisk}
	defer restored.Close()
	node := restored.Add(cluster.Dev, "restored", "--no-deliver", "--kms-keyring", r.w.keyring)
	if err := r.w.restore(name, node); err != nil {
		return err
	}
	if err := cluster.Up(ctx, node); err != nil {
		return err
	}
	reads, err := history.ReadAll(ctx, proctest.Retrying(proctest.Client(node.Endpoint(), r.w.home.HTTP)), r.stream)
	for _, record := range reads {
		r.add([]byte(record.Value))
	}
	return err
}

func (w *world) backupLocation() string { return filepath.Join(w.dir, "backups") }

// backUp returns the name of a new backup.
func (w *world) backUp() (string, error) {
	var made struct{ Name string }
	err := w.home.Ask(w.t.Context(), &made, "backup", w.backupLocation())
	return made.Name, err
}

// restore creates the data directory of a single node.
func (w *world) restore(backup string, node *cluster.Node) error {
	_, err := w.home.Run(w.t.Context(), "restore", w.backupLocation(), "--backup", backup,
		"--data-dir", node.Dir, "--nodes", node.Name, "--node-id", node.Name)
	return err
}
