package kms

import (
	"context"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	awskms "github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"
	"github.com/aws/smithy-go"

	"shardstream/internal/awsconfig"
	"shardstream/internal/foreign"
	"shardstream/stream"
)

// AWS is a provider that uses AWS KMS, or another service with its API. It finds its
// credentials as the AWS SDK does: in the environment, a profile or the machine's role.
type AWS struct {
	// DefaultKey stands for alias/aws/kinesis. If it is empty, the service gets that alias.
	DefaultKey string
	client     *awskms.Client
}

// AWSEndpoint is the value of OpenAWS's endpoint that stands for AWS itself.
const AWSEndpoint = "aws"

// DefaultRegion applies to a URL without a region, because the SDK needs one for signing, and to find STS.
const DefaultRegion = "us-east-1"

// OpenAWS returns a provider for a key service. endpoint is AWSEndpoint or a URL. If
// region is empty, OpenAWS takes it from the environment or the profile. AWS needs a
// region, a URL does not. OpenAWS does not connect to the service.
func OpenAWS(ctx context.Context, endpoint, region string) (*AWS, error) {
	options := []func(*config.LoadOptions) error{config.WithRegion(region)}
	if endpoint != AWSEndpoint {
		options = append(options, config.WithDefaultRegion(DefaultRegion))
	}
	cfg, err := awsconfig.Load(ctx, options...)
	if err != nil {
		return nil, fmt.Errorf("cannot read the AWS configuration: %w", err)
	}
	if cfg.Region == "" {
		return nil, errors.New("AWS KMS needs a region: set --kms-region, AWS_REGION or the region of a profile")
	}
	return &AWS{client: awskms.NewFromConfig(cfg, func(o *awskms.Options) {
		if endpoint != AWSEndpoint {
			o.BaseEndpoint = aws.String(endpoint)
		}
	})}, nil
}

func (a *AWS) GenerateDataKey(ctx context.Context, keyID string, c Context) (plain, wrapped []byte, err error) {
	name, alias, _ := parseKeyID(keyID)
	ofService := alias && name == aliasOfService
	if ofService && a.DefaultKey != "" {
		keyID = a.DefaultKey
	}
	out, err := a.client.GenerateDataKey(ctx, &awskms.GenerateDataKeyInput{
		KeyId: &keyID, KeySpec: types.DataKeySpecAes256, EncryptionContext: c.Map(),
	})
	if err == nil {
		return out.Plaintext, out.CiphertextBlob, nil
	}
	err = awsError(err)
	if refused, ok := errors.AsType[*Error](err); ok && ofService && (refused.Reason == AccessDenied || refused.Reason == NotFound) {
		refused.Message += " (At AWS, only Kinesis itself may use alias/aws/kinesis. Name another key, or let the operator set the gateways' --kms-default-key to a key that they may use.)"
	}
	return nil, nil, err
}

// Unwrap returns a data key that the service has decrypted. It ignores the key id,
// because an alias may belong to another key by now. The ciphertext names its key.
func (a *AWS) Unwrap(ctx context.Context, _ string, wrapped []byte, c Context) ([]byte, error) {
	out, err := a.client.Decrypt(ctx, &awskms.DecryptInput{CiphertextBlob: wrapped, EncryptionContext: c.Map()})
	if err != nil {
		return nil, awsError(err)
	}
	return out.Plaintext, nil
}

// Version returns 0, because the service does not report changes of its keys.
func (a *AWS) Version() uint64 { return 0 }

// awsReasons maps the error codes with which the service refuses a key. Any other code,
// such as one about the gateway's own expired credentials, counts as no answer: clients
// retry, and the gateway keeps using the data keys that it has unwrapped.
var awsReasons = map[string]Reason{
	"AccessDeniedException":         AccessDenied,
	"DisabledException":             Disabled,
	"KMSInvalidStateException":      InvalidState,
	"InvalidKeyUsageException":      InvalidState,
	"NotFoundException":             NotFound,
	"InvalidArnException":           NotFound,
	"ValidationException":           NotFound, // the key id is invalid
	"OptInRequired":                 OptInRequired,
	"SubscriptionRequiredException": OptInRequired,
	"ThrottlingException":           Throttled, "Throttling": Throttled, "RequestLimitExceeded": Throttled, "LimitExceededException": Throttled,
}

func awsError(err error) error {
	answer, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return foreign.OfCall(err)
	}
	code, message := answer.ErrorCode(), foreign.Quote(answer.ErrorMessage())
	switch reason := awsReasons[code]; {
	case code == "InvalidCiphertextException", code == "IncorrectKeyException":
		return stream.Errorf(stream.Corrupt, "kms.Unwrap", "%s: %w", code, message)
	case reason != "":
		return &Error{Reason: reason, Answer: message, Err: fmt.Errorf("(%s of the key service)", code)}
	}
	return fmt.Errorf("%w: %w", foreign.Code(code), message)
}
