package cli

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strings"

	"shardstream/internal/loss"
	"shardstream/internal/text"
)

// ConfirmFlag adds --yes to an irreversible command.
type ConfirmFlag struct {
	Yes bool `short:"y" env:"-" help:"Do not ask for confirmation. Without a terminal, the command needs this flag."`
}

// Confirm describes an irreversible action, and returns an error unless the user has passed --yes or types the answer at
// a terminal. It does not read from a pipe, which may never end.
func (f ConfirmFlag) Confirm(e *Env, action, answer string) error {
	if f.Yes {
		return nil
	}
	if !text.IsTerminal(e.Stdin) {
		return fmt.Errorf("%s. There is no terminal to ask you, so nothing was changed: add --yes", action)
	}
	fmt.Fprintf(e.Stderr, "%s.\nType %s to continue: ", action, answer)
	return expectAnswer(e, answer)
}

// expectAnswer reads a line, and returns an error unless the line is want.
func expectAnswer(e *Env, want string) error {
	answer := make(chan string, 1)
	go func() { // ends with the process: a read from a terminal can't be interrupted
		line, _ := bufio.NewReader(e.Stdin).ReadString('\n')
		answer <- strings.TrimSpace(line)
	}()
	select {
	case <-e.Ctx.Done():
		fmt.Fprintln(e.Stderr)
	case line := <-answer:
		if line == want {
			return nil
		}
	}
	return errors.New("not confirmed, nothing was changed")
}

// LossFlag adds --accept-loss to a command that stops at a loss. The command passes the names to loss.Check, or to the
// server that checks. --yes never accepts a loss.
type LossFlag struct {
	AcceptLoss []string `env:"-" placeholder:"LOSS" help:"Proceed despite these losses. The command names each loss when it stops."`
}

// MissingFlag adds --accept-loss to a command that waits for records.
type MissingFlag struct {
	AcceptLoss []string `env:"-" placeholder:"LOSS" help:"Succeed although these records are missing. The command names the loss when it fails."`
}

// CheckMissing returns the error of a wait that has ended without some records, unless the user has accepted that loss.
func (f MissingFlag) CheckMissing(missing loss.Loss) error {
	if slices.Contains(f.AcceptLoss, missing.Name) {
		return nil
	}
	return fmt.Errorf("%s. To accept this loss, add --accept-loss %s", missing.Cause, missing.Name)
}
