package mtls

import (
	"crypto/sha256"
	"fmt"
)

// MachineHolder returns the common name that 'cluster init' gives a server on the machine of a broker.
func MachineHolder(role Role, nodeID string) string {
	const maxCommonName = 64
	name := string(role) + "-" + nodeID
	if len(name) > maxCommonName {
		sum := sha256.Sum256([]byte(name))
		return fmt.Sprintf("%s-%x", name[:maxCommonName-9], sum[:4])
	}
	return name
}
