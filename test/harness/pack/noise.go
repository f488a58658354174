package pack

import (
	"crypto/rand"
	"encoding/base64"
)

// Noise returns n random characters of base64. The default compression leaves them as they are, so they
// fill disks and chunks, and a test can find their neighbours in a file.
func Noise(n int) string {
	random := make([]byte, n*3/4+1)
	rand.Read(random) // never fails
	return base64.RawURLEncoding.EncodeToString(random)[:n]
}
