package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"shardstream/gateway/access/credentials"
)

type accessCheckCmd struct {
	jsonFlag
	File string `arg:"" help:"The credentials file."`
}

func (c *accessCheckCmd) Run(e *env) error {
	text, err := os.ReadFile(c.File)
	if err != nil {
		return err
	}
	s, err := credentials.Settings{Dir: filepath.Dir(c.File)}.Parse(text)
	if err != nil {
		return fmt.Errorf("%s: %w", c.File, err)
	}
	return c.print(e, map[string]any{"warnings": s.Warnings}, func(w io.Writer) {
		fmt.Fprintln(w, c.File, "is valid")
		for _, warning := range s.Warnings {
			fmt.Fprintln(w, "warning:", warning)
		}
	})
}
