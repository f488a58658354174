// Package cli reads the command line, and has what all commands share: settings, help, output and exit statuses.
//
// A command is a struct with kong's tags. Its Run method gets an Env, and its Help method returns what
// the help prints below the first line. The tag "want" limits a flag's number. The help shows the flags
// without the tag "group" first, so a command with many flags leaves only its common ones without it.
package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/alecthomas/kong"

	"shardstream/internal/foreign"
)

// ErrReported ends a command with exit status 1 if its output already says why.
var ErrReported = errors.New("not healthy")

// Parser takes a command's settings from flags, variables and the file of --config. It serves one command line.
type Parser struct {
	*kong.Kong
	Env *Env // of the command that has run, for the advice in its error

	file   configFile
	helped bool // --help or --version has printed its answer
}

// NewParser returns a parser that fills grammar, a pointer to a struct with kong's tags.
func NewParser(grammar any, options ...kong.Option) (p *Parser, err error) {
	p = &Parser{Env: new(Env)}
	p.Kong, err = kong.New(grammar, append(
		options,
		kong.Name("shardstream"),
		kong.DefaultEnvars("SHARDSTREAM"),
		kong.PostBuild(limitSettings),
		kong.Resolvers(kong.ResolverFunc(p.file.resolve)),
		kong.PostBuild(wrapMappers),
		kong.WithBeforeApply(p.checkTypedValues),
		kong.Help(printHelp),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, NoExpandSubcommands: true, WrapUpperBound: 100}),
		kong.Exit(func(int) { p.helped = true }),
	)...)
	return p, err
}

// Command returns the command that args name. If it has printed help or a mistake instead, it returns nil and the exit status.
func (p *Parser) Command(args []string) (_ *kong.Context, status int) {
	if len(args) == 0 {
		args = []string{"--help"}
	}
	command, err := p.Parse(args)
	switch {
	case p.helped:
		return nil, ExitOK
	case p.file.err != nil:
		fmt.Fprintf(p.Stderr, "shardstream: %v\n", p.file.err)
		return nil, statusOf(p.file.err, ExitUsage)
	case err != nil:
		return nil, failParse(p.Kong, err)
	}
	if err := cmp.Or(checkRanges(command), checkSafeguards(command)); err != nil {
		return nil, p.Finish(context.Background(), command, err)
	}
	return command, ExitOK
}

// Finish prints the error of a command that ran with ctx, and returns the exit status.
func (p *Parser) Finish(ctx context.Context, command *kong.Context, err error) (status int) {
	path := CommandPath(command.Selected())
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, new(usageError)):
		return failUsage(adviceWriter{p.Stderr, p.Env}, p.file.addOrigin(command, err), path)
	case errors.Is(err, ErrReported):
		return ExitFailure
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		return ExitOK // asked to stop
	}
	fmt.Fprintf(p.Stderr, "shardstream %s: %s\n", path, p.Env.Advice(foreign.Reveal(err)))
	if errors.As(err, new(settingError)) {
		return statusOf(err, ExitFailure)
	}
	return ExitFailure
}

func failUsage(stderr io.Writer, err error, path string) int {
	name := strings.TrimSpace("shardstream " + path)
	fmt.Fprintf(stderr, "%s: %v (see '%s --help')\n", name, err, name)
	return statusOf(err, ExitUsage)
}

// CommandPath returns a command's full name, such as "log verify".
func CommandPath(n *kong.Node) string {
	if n == nil || n.Type != kong.CommandNode {
		return ""
	}
	return strings.TrimSpace(CommandPath(n.Parent) + " " + n.Name)
}
