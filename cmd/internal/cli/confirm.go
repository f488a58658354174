package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"shardstream/internal/text"
)

// Confirm describes a loss on stderr, and returns an error unless the user types the answer.
func Confirm(e *Env, loss, answer string) error {
	fmt.Fprintf(e.Stderr, "%s.\nType %s to continue: ", loss, answer)
	return ExpectAnswer(e, answer)
}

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
	return Confirm(e, action, answer)
}

// LossFlag adds --accept-loss to a command that stops at a loss. The command passes the names to loss.Check, or to the
// server that checks. --yes never accepts a loss.
type LossFlag struct {
	AcceptLoss []string `env:"-" placeholder:"LOSS" help:"Proceed despite these losses. The command names each loss when it stops."`
}

// ConfirmIfInteractive asks for "yes" if the command is interactive and lacks --yes. It calls loss only
// in that case, so scripts make no requests for the question's sake.
func (f ConfirmFlag) ConfirmIfInteractive(e *Env, loss func() string) error {
	if f.Yes || !e.IsInteractive() {
		return nil
	}
	return Confirm(e, loss(), "yes")
}

// IsInteractive reports whether a person has typed the command at an interactive shell, and would see a question.
//
// A terminal alone proves nothing. An interactive shell makes each command the leader of the terminal's foreground
// process group, whereas a script keeps its commands in its own group. Under 'ssh -t' or 'docker run -t', the command
// leads the whole session.
func (e *Env) IsInteractive() bool {
	stdin, isFile := e.Stdin.(*os.File)
	if e.JSON || !isFile || !text.IsTerminal(e.Stderr) {
		return false
	}
	foreground, err := unix.IoctlGetInt(int(stdin.Fd()), unix.TIOCGPGRP)
	if err != nil || foreground != os.Getpid() {
		return false
	}
	session, err := unix.Getsid(0)
	return err == nil && session != os.Getpid() && parentMayBeShell()
}

// parentMayBeShell rules out sudo and a container's init process, which also give a command the foreground.
func parentMayBeShell() bool {
	comm, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid()))
	if err != nil {
		return true // only Linux has this file
	}
	name := strings.TrimRight(string(comm), "0123456789.-\n") // as in ksh93 and zsh-5.9
	isScript := strings.Contains(name, ".")
	return strings.HasSuffix(name, "sh") && !isScript || slices.Contains([]string{"nu", "busybox"}, name)
}
