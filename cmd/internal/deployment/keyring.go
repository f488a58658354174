package deployment

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"shardstream/gateway/kms"
)

// checkKeyringPath detects that the gateway would change to a keyring without its present keys, or to none. It refuses only a
// keyring from the bundle, because 1.3.0 has accepted the other changes.
func (in Installer) checkKeyringPath(b Bundle, changes []change, warnings *Warnings) error {
	i := slices.IndexFunc(changes, func(c change) bool { return c.name == GatewayConfig })
	if i < 0 {
		return nil
	}
	from, to := gatewayService.setting(changes[i].old, "kms-keyring"), gatewayService.setting(changes[i].content, "kms-keyring")
	if from == to {
		return nil
	}
	next, isBundled := b.Files[strings.TrimPrefix(path.Clean(to), ConfigDir+"/")]
	isRefusable := isBundled && !in.Overwrite && !in.TakeOver
	present, _ := os.ReadFile(filepath.Join(in.Root, from))
	if from != "" && keyMaterial(present) == nil { // the running gateway may have the keys of an earlier setting
		problem := "the previous keyring " + from + " is unreadable, so this command can't check that the gateway keeps all encryption keys"
		if isRefusable {
			return fmt.Errorf("%s. Nothing has changed. If the bundle's keyring has them all, add --overwrite, "+
				"which also discards your edits of this machine's files, such as keys.yaml", problem)
		}
		warnings.add("%s", problem)
		return nil
	}
	if !isBundled {
		next, _ = os.ReadFile(filepath.Join(in.Root, to))
	}
	if !lacksKeys(present, next) {
		return nil
	}
	if isRefusable {
		return errLosesKeys(from)
	}
	warnings.add("after its restart, the gateway lacks encryption keys of %s, and can't read the records that need them", from)
	return nil
}

func errLosesKeys(keyrings string) error {
	return fmt.Errorf("the bundle lacks encryption keys of %s, and records that need them would become unreadable. Nothing has changed. "+
		"Copy that keyring into the cluster's directory and run 'cluster init', or add --overwrite", keyrings)
}

// lacksKeys reports whether a file is a keyring with key material that none of its successors has.
func lacksKeys(file []byte, successors ...[]byte) bool {
	missing := keyMaterial(file)
	for _, content := range successors {
		if len(missing) == 0 {
			break
		}
		for material := range keyMaterial(content) {
			delete(missing, material)
		}
	}
	return len(missing) > 0
}

func keyMaterial(file []byte) map[string]bool {
	keyring, err := kms.ParseKeyring(file)
	if err != nil {
		return nil
	}
	material := make(map[string]bool)
	for _, key := range keyring.Keys {
		for _, version := range key.Versions {
			material[version.Material] = true
		}
	}
	return material
}
