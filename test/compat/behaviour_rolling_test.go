package compat

import (
	"fmt"
	"syscall"

	"shardstream/test/harness/cluster"
)

// checkRollingUpgrade upgrades one broker of the oldest release without a hold, and observes whether each release's
// command reports a hold. It then checks that an older command can still finish an upgrade that only one broker holds.
func (tr *trial) checkRollingUpgrade(kind string) {
	t, successor := tr.t, tr.program
	tr.site = newSite(t, tr.oldest, features{}, "a", "b", "c")
	tr.start(t, tr.oldest)
	upgrade := func(n *cluster.Node, flags ...string) {
		n.Stop(t, syscall.SIGTERM)
		n.Program, n.Flags = string(successor), append(n.Flags, flags...)
		n.StartAndWait(t)
	}
	stateFor := func(command program) string {
		out, err := command.run(t, tr.operator, "cluster", "upgrade", "status", "--json")
		must(t, err)
		return text(decode(t, out), "state")
	}
	expect := func(command program, want string) {
		if got := stateFor(command); got != want {
			t.Errorf("the command of %s reports the state %s, want %s", command.version(t), got, want)
		}
	}

	upgrade(tr.Brokers[0])
	for _, command := range tr.released {
		tr.note(kind, "the command of "+command.version(t), fmt.Sprint("held: ", stateFor(command) == "held"))
	}
	if successor != today {
		return
	}
	expect(today, "rolling")
	if tr.oldest.version(t) == "1.3.0" {
		expect(tr.oldest, "rolling")
	}

	upgrade(tr.Brokers[1], "--hold-upgrade")
	upgrade(tr.Brokers[2])
	for _, command := range tr.released {
		expect(command, "held")
	}
	tr.await(t, func() error {
		_, err := tr.oldest.run(t, tr.operator, "cluster", "upgrade", "finish")
		return err
	})
	tr.program = today
	tr.awaitField(t, "state", "finished", "cluster", "upgrade", "status")
}
