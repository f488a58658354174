package deployment

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"shardstream/internal/durable"
)

// receipt records the last installation, in the machine's manifestFile.
type receipt struct {
	Manifest
	// Files has the digests of the files as a bundle had them. A file with another digest was edited on the machine.
	Files map[string]string `json:"files"`
	// Pending has the digests that an unfinished installation was writing.
	Pending map[string]string `json:"pending,omitempty"`
	// Keys has a record for each server's role. An older receipt may lack it.
	Keys map[string]keyRecord `json:"encryptionKeys,omitempty"`
	// Started means that the services have run. Whoever has stopped one since had a reason, such as a repair.
	Started bool `json:"started"`
}

// readReceipt returns the zero receipt if the machine has had no bundle.
func (in Installer) readReceipt() (r receipt, _ error) {
	text, err := os.ReadFile(in.path(manifestFile))
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return r, err
	}
	if json.Unmarshal(text, &r) != nil || r.Files == nil {
		return r, fmt.Errorf("%s is corrupt: delete it, and install the bundle with --take-over", in.path(manifestFile))
	}
	for name, pending := range r.Pending {
		if content, err := os.ReadFile(in.path(name)); err == nil && digest(content) == pending {
			r.Files[name] = pending
		}
	}
	return r, nil
}

func (in Installer) saveReceipt(r receipt) error {
	if err := makePublicDir(in.path("")); err != nil {
		return err
	}
	return durable.WriteFile(in.path(manifestFile), toJSON(r))
}
