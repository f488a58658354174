package use

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/function"
	mappingfunction "shardstream/gateway/delivery/outcall/function"
	"shardstream/internal/child"
	"shardstream/internal/text"
)

// FunctionCmd is `shardstream function`.
type FunctionCmd struct {
	Command     []string      `arg:"" help:"The handler's runtime client and its arguments, after '--'."`
	Name        string        `placeholder:"NAME" help:"The function's name, which calls must use (default: AWS_LAMBDA_FUNCTION_NAME)."`
	AccountID   string        `name:"account-id" placeholder:"DIGITS" help:"AWS account in the function's ARN (default: 000000000000)."`
	Listen      string        `default:"127.0.0.1:9100" placeholder:"HOST:PORT" help:"Address of the Lambda Invoke API. With port 0 the system chooses a free port (${default})."`
	Concurrency int           `short:"j" default:"1" placeholder:"N" want:"1 to 1000" help:"Processes, each of which handles one call at a time (${default})."`
	Timeout     time.Duration `default:"30s" want:"more than 0" help:"Fail a call after this time, and replace its process."`
	Insecure    bool          `help:"Allow a --listen that other machines can reach. Calls are not authenticated."`
}

func (FunctionCmd) Help() string {
	return `Serves the Lambda Invoke API for one function, and passes each event to a process of the command. The command
is a Lambda runtime client, or a program that contains one. It gets your environment variables and those that Lambda sets.

If a process crashes or exceeds the timeout, its call fails and a new process starts. If no process is free within
a second, the call gets status 429, and a mapping retries it. If the handler can't start at first, the command exits.

Ctrl-C or SIGTERM lets the running calls finish. A second signal kills them.

Examples:
  shardstream function --name charge -j 4 -- python3 -m awslambdaric app.handler
  shardstream function --name ship --listen 9101 --timeout 5m -- ./bootstrap
  shardstream function --name notify --listen 9102 -- npx aws-lambda-ric index.handler
  shardstream dev --function charge=http://127.0.0.1:9100`
}

func (c *FunctionCmd) Run(e *cli.Env) error {
	if err := cli.CheckAccount(c.AccountID); err != nil {
		return err
	}
	c.Name = cmp.Or(c.Name, os.Getenv("AWS_LAMBDA_FUNCTION_NAME"))
	if c.Name == "" {
		return cli.Usagef("give the function's name in --name, as in the server's --function NAME=URL")
	}
	if !mappingfunction.ValidName(c.Name) {
		return cli.Usagef("--name %q: want 1 to 64 letters, digits, _ or -", c.Name)
	}
	at, err := net.ResolveTCPAddr("tcp", c.Listen)
	switch {
	case err != nil:
		return cli.Usagef("--listen %s: %w", c.Listen, err)
	case at.IP.IsLoopback():
	case c.Insecure:
		e.Log.Warn("--insecure: anyone who reaches this port can call the handler with any event", "address", c.Listen)
	default:
		return cli.Usagef("--listen %s would let anyone on the network call the handler, because calls are not authenticated: "+
			"listen on 127.0.0.1, or accept that with --insecure", c.Listen)
	}
	if _, err := exec.LookPath(c.Command[0]); err != nil {
		return cli.Usagef("%w; for a line of shell, use sh -c '...'", err)
	}
	l, err := net.ListenTCP("tcp", at)
	if err != nil {
		return fmt.Errorf("%w; choose another address with --listen", err)
	}
	defer l.Close()
	guard, stopGuard, err := child.StartGuard("work-guard")
	if err != nil {
		return err
	}
	defer stopGuard()
	r := &function.Runner{
		Args: c.Command, Processes: c.Concurrency, Timeout: c.Timeout, StartTimeout: max(c.Timeout, 30*time.Second), Patience: time.Second,
		Name: c.Name, Account: c.AccountID, Stdout: e.Stdout, Stderr: e.RawStderr(), Guard: guard, Log: e.Log,
	}
	if text.IsTerminal(e.Stdout) {
		r.Stdout = function.Terminal{Out: e.Stdout}
	}
	return r.Serve(e.Ctx, l, func() {
		fmt.Fprintf(e.Stderr, "endpoint: http://%s\nThe handler is ready for 'shardstream dev --function %s=http://%[1]s'. Ctrl-C stops it.\n",
			connect.Reachable(l.Addr().String()), c.Name)
	})
}
