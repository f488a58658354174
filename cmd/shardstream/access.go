package main

type accessCmd struct {
	Check accessCheckCmd `cmd:"" help:"Check a credentials file before it goes live. Needs no server."`
}
