package main

import (
	"fmt"
	"regexp"
)

// accountFlag belongs to the commands that can create a cluster.
type accountFlag struct {
	AccountID string `name:"account-id" placeholder:"DIGITS" help:"AWS account in the ARNs of a new cluster: 12 digits. It can't change later. Give all brokers the same value (default: 000000000000)."`
}

var accountForm = regexp.MustCompile(`^[0-9]{12}$`)

func (f accountFlag) checkAccount() error {
	if f.AccountID != "" && !accountForm.MatchString(f.AccountID) {
		return fmt.Errorf("--account-id %q: want 12 digits without dashes, such as 111122223333", f.AccountID)
	}
	return nil
}
