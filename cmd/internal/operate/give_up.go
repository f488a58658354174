package operate

import (
	"shardstream/cmd/internal/cli"
	"shardstream/internal/loss"
	"shardstream/internal/text"
)

// giveUpFlags belong to the commands whose purpose is to accept a loss. Naming the loss with --accept-loss also confirms the
// command. --yes alone does not suffice, because it does not show that the user knows what is lost.
type giveUpFlags struct {
	cli.ConfirmFlag
	cli.LossFlag
}

// isUnattended reports whether the command line says that nobody wants to be asked.
func (f giveUpFlags) isUnattended() bool { return f.Yes || len(f.AcceptLoss) > 0 }

// accept returns an error unless the user names a loss with --accept-loss, or types the answer at a terminal.
func (f giveUpFlags) accept(e *cli.Env, l loss.Loss, answer string) error {
	if f.isUnattended() || !text.IsTerminal(e.Stdin) {
		return loss.Check([]loss.Loss{l}, f.AcceptLoss)
	}
	return f.Confirm(e, l.Cause, answer)
}

// acceptRecords is accept for a number of records. more describes records that the number omits.
func (f giveUpFlags) acceptRecords(e *cli.Env, records uint64, more string) error {
	l := loss.Records(records, "This gives up %s%s permanently", text.Plural(records, "record"), more)
	return f.accept(e, l, l.Name)
}
