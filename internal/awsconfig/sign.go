package awsconfig

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// Sign adds a SigV4 signature to a request that no client of the SDK sends.
func Sign(r *http.Request, body []byte, key aws.Credentials, service, region string) error {
	sum := sha256.Sum256(body)
	hash := hex.EncodeToString(sum[:])
	r.Header.Set("X-Amz-Content-Sha256", hash)
	// A signer remembers the secret of an access key for the day, so a shared one would ignore a corrected secret.
	return v4.NewSigner().SignHTTP(r.Context(), key, r, hash, service, region, time.Now())
}
