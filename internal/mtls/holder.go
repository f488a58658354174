package mtls

import (
	"crypto/sha256"
	"fmt"
)

// MachineHolder returns the common name that 'cluster init' gives a server on the machine of a broker. X.509 limits a common name
// to 64 characters, so a longer name is cut, and ends with a hyphen and 8 hexadecimal digits of its hash to stay unique.
func MachineHolder(role Role, nodeID string) string {
	const maxCommonName = 64
	name := string(role) + "-" + nodeID
	if len(name) > maxCommonName {
		sum := sha256.Sum256([]byte(name))
		return fmt.Sprintf("%s-%x", name[:maxCommonName-9], sum[:4])
	}
	return name
}
