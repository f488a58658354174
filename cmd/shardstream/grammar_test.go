package main

import (
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

func TestOnlyALeadingCommandSkipsTheOthers(t *testing.T) {
	for _, c := range []struct {
		args, config string
		skips        bool
	}{
		{"dev --ephemeral", "", true},
		{"dev", "file", false},
		{"dev --config=file", "", false},
		{"--config file dev", "", false},
		{"tail dev", "", true},
		{"cluster status --json", "", true},
		{"cluster", "", true},
		{"tial", "", false},
		{"help dev", "", false},
		{"", "", false},
	} {
		t.Setenv("SHARDSTREAM_CONFIG", c.config)
		commands := kong.Must(new(commandLine), skipOtherCommands(strings.Fields(c.args))).Model.Children
		if skips := len(commands) == 1; skips != c.skips || skips && !strings.HasPrefix(c.args, commands[0].Name) {
			t.Errorf("%+v: %d commands", c, len(commands))
		}
	}
}
