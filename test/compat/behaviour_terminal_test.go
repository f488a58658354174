package compat

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"shardstream/test/harness/proctest"
)

// These shell scripts start a command on a terminal. The first makes the command a session leader, as `ssh -t` and
// `docker run -t` do. The second keeps the command in the script's process group.
const (
	asSessionLeader = `exec "$@"`
	inScript        = `"$@"; exit $?`
)

// runOnTerminals runs irreversible commands on pseudo-terminals at which nobody sits.
func (tr *trial) runOnTerminals() {
	source := newSite(tr.t, tr.oldest, features{})
	tr.writeFile("roles.yaml", fmt.Sprintf(roles, "file://"+tr.path("buckets"), source.endpoint))
	tr.Env = append(tr.Env, "SHARDSTREAM_HOLD_UPGRADE=true")
	tr.start(tr.t, tr.program)
	tr.deleteOnTerminal("terminal: a command in a script", inScript, "first")
	tr.deleteOnTerminal(ownTerminal, asSessionLeader, "second")
	tr.fillStream("kept")
	tr.onTerminal("terminal: a command that has always asked", asSessionLeader, "stream delete kept")
	tr.onTerminal(ownTerminal, asSessionLeader, "cluster upgrade finish")
	tr.run(tr.t, "cluster", "upgrade", "finish") // mirrors need it, even if the command above has asked
	tr.releaseActiveTable(source)
	tr.stop(tr.t, syscall.SIGTERM)
	tr.onTerminal(ownTerminal, asSessionLeader, "log give-up dev")
}

// deleteOnTerminal creates resources of one name, and deletes them on a terminal.
func (tr *trial) deleteOnTerminal(kind, script, name string) {
	tr.run(tr.t, "queue", "create", name, name, "--create-stream")
	tr.run(tr.t, "channel", "create", name, "--stream", name, "--bucket", "lake")
	mapping := strings.TrimSpace(string(tr.run(tr.t, "mapping", "create", "charge", name)))
	tr.onTerminal(kind, script, "queue delete "+name+" --json")
	tr.onTerminal(kind, script, "channel delete "+name)
	tr.onTerminal(kind, script, "mapping delete "+mapping)

	tr.change(tr.t, "CreateStream", "deleted", m{"ShardCount": 1})
	tr.run(tr.t, "stream", "delete", "deleted", "--yes")
	tr.onTerminal(kind, script, "stream purge deleted")

	certs := tr.path(name + "-certs")
	tr.run(tr.t, "certs", "init", "--dir", certs)
	tr.run(tr.t, "certs", "rotate", "add", "--dir", certs)
	tr.run(tr.t, "certs", "rotate", "use", "--dir", certs)
	tr.onTerminal(kind, script, "certs rotate retire --dir "+name+"-certs")

	backup := text(tr.json(tr.t, "backup", tr.path(name)), "name")
	expired := tr.path(name, "backups", "20200101T000000.000Z") // a backup's name is its time
	must(tr.t, os.Rename(tr.path(name, "backups", backup), expired))
	tr.onTerminal(kind, script, "backup "+name+" --keep 7d")
	_, err := os.Stat(expired)
	tr.note(kind, "the expired backup after backup --keep", fmt.Sprint("deleted: ", os.IsNotExist(err)))
}

// releaseActiveTable releases a mirror's lease table while a worker at the source renews a lease.
func (tr *trial) releaseActiveTable(source *site) {
	t := tr.t
	source.start(t, tr.oldest)
	source.change(t, "CreateStream", "jobs", m{"ShardCount": 1})
	newWork().put(t, source, "jobs")
	startLeases(t, source)
	var worker sync.WaitGroup
	defer worker.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	worker.Go(func() { tr.renewLease(ctx, source) })

	tr.run(t, "mirror", "create", "jobs", "--role", "self", "--leases", "billing")
	tr.run(t, "mirror", "status", "jobs", "--wait")
	tr.onTerminal(releaseInScript, inScript, "mirror release jobs billing")
}

// renewLease acts as a worker of the application billing until ctx ends.
func (tr *trial) renewLease(ctx context.Context, s *site) {
	ticks := time.Tick(250 * time.Millisecond)
	for counter := 0; ctx.Err() == nil; counter++ {
		response, err := s.open(tr.t, s.operation(admin, dynamoDB+"UpdateItem", m{
			"TableName": "billing", "Key": m{"leaseKey": m{"S": shardID(0)}},
			"UpdateExpression": "SET leaseCounter = :new", "ExpressionAttributeValues": m{":new": m{"N": fmt.Sprint(counter)}},
		}))
		if err != nil {
			tr.t.Error(err)
			return
		}
		response.Body.Close()
		<-ticks
	}
}

// onTerminal observes a command's exit status in a new session with a pseudo-terminal. The terminal's input ends at once,
// so a command that asks a question gives up instead of hanging. The output is not compared, because it includes stderr.
func (tr *trial) onTerminal(kind, script, line string) {
	const endOfInput = "\x04"
	master, terminal := openTerminal(tr.t)
	defer master.Close()
	_, err := master.WriteString(endOfInput)
	must(tr.t, err)

	ctx, cancel := context.WithTimeout(tr.t.Context(), proctest.MaxWait)
	defer cancel()
	cmd := program("sh").command(ctx, tr.operator, append([]string{"-c", script, "sh", string(tr.program)}, strings.Fields(line)...)...)
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = tr.Dir, terminal, terminal, terminal
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	must(tr.t, cmd.Start())
	must(tr.t, terminal.Close())
	output, _ := io.ReadAll(master) // ends with EIO when the command exits
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() < 0 {
		tr.t.Fatalf("%s: %v\n%s", line, err, output)
	}
	tr.seen = append(tr.seen, observation{kind: kind, input: line, status: cmd.ProcessState.ExitCode(), stderr: string(output)})
}
