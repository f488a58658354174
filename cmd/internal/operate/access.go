package operate

// AccessCmd is `shardstream access`.
type AccessCmd struct {
	Check   accessCheckCmd   `cmd:"" help:"Check a credentials file before it goes live. Needs no server."`
	Explain accessExplainCmd `cmd:"" help:"Show what a key or a role may do with a stream, and why."`
}
