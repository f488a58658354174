package deploy

import (
	"crypto/sha256"
	"fmt"
	"testing"
)

// Every operator edits these files. If a package changes even a comment in them, dpkg asks which version
// to keep, and an unattended upgrade fails.
func TestPackagedConfigFilesAreThoseOfTheRelease(t *testing.T) {
	for path, released := range map[string]string{
		"deploy/systemd/broker.yaml":  "72a4adaae801a7adbcf6dff0f87dbbd7d47ab532ebeeb65050ec036922fd415c",
		"deploy/systemd/gateway.yaml": "34520326a5e41299b1916eb629e18ec435dd890ce3568483ed9b74d495061a14",
	} {
		if fmt.Sprintf("%x", sha256.Sum256([]byte(read(t, path)))) != released {
			t.Errorf("%s has changed, which makes upgrades of the deb interactive: describe the setting in the manual instead", path)
		}
	}
}
