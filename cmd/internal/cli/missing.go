package cli

import (
	"fmt"
	"slices"

	"shardstream/internal/loss"
)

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
