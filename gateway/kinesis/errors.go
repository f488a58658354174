package kinesis

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"shardstream/stream"
)

// This file has AWS's error texts, except for some that only one caller returns. They name an account by its
// 12 digits, a stream by its name (even if the request has its ARN), and a shard by its full id.
// choices.go has the texts that we had to guess.

const (
	CodeAccessDenied                  = "AccessDeniedException"
	CodeDryRun                        = "DryRunOperationException"
	CodeExpiredIterator               = "ExpiredIteratorException"
	CodeExpiredNextToken              = "ExpiredNextTokenException"
	CodeExpiredToken                  = "ExpiredTokenException"
	CodeIncompleteSignature           = "IncompleteSignatureException"
	CodeInternalFailure               = "InternalFailure"
	CodeInternalFailureException      = "InternalFailureException"
	CodeInvalidArgument               = "InvalidArgumentException"
	CodeInvalidSignature              = "InvalidSignatureException"
	CodeKMSAccessDenied               = "KMSAccessDeniedException"
	CodeKMSDisabled                   = "KMSDisabledException"
	CodeKMSInvalidState               = "KMSInvalidStateException"
	CodeKMSNotFound                   = "KMSNotFoundException"
	CodeKMSOptInRequired              = "KMSOptInRequired"
	CodeKMSThrottling                 = "KMSThrottlingException"
	CodeLimitExceeded                 = "LimitExceededException"
	CodeMissingAuthenticationToken    = "MissingAuthenticationTokenException"
	CodeProvisionedThroughputExceeded = "ProvisionedThroughputExceededException"
	CodeResourceInUse                 = "ResourceInUseException"
	CodeResourceNotFound              = "ResourceNotFoundException"
	CodeSerialization                 = "SerializationException"
	CodeServiceUnavailable            = "ServiceUnavailable"
	CodeUnknownOperation              = "UnknownOperationException"
	CodeUnrecognizedClient            = "UnrecognizedClientException"
	CodeValidation                    = "ValidationException"
)

// Errorf returns an error with the status 400.
func Errorf(code, format string, args ...any) *Error {
	return &Error{Status: 400, Code: code, Message: fmt.Sprintf(format, args...)}
}

// maxShown limits how many bytes of a value an error quotes.
const maxShown = 16 << 10

// shown truncates a value for an error text, because the gateway reserves no memory for errors.
func shown[T string | []byte](value T) string {
	if len(value) <= maxShown {
		return string(value)
	}
	return strings.ToValidUTF8(string(value[:maxShown]), "") + "..."
}

// UnknownOperation returns the error for an X-Amz-Target that names no operation.
func UnknownOperation() *Error { return &Error{Status: 400, Code: CodeUnknownOperation} }

// MalformedBody returns the error for a body that is not an object.
func MalformedBody() *Error { return &Error{Status: 400, Code: CodeSerialization} }

func bodyTooDeep() *Error {
	return typeError(fmt.Sprintf("The request's body is nested deeper than %d levels.", maxDepth))
}

// errJSONTooDeep names the limit of encoding/json.
var errJSONTooDeep = errors.New("the JSON is nested deeper than 10,000 levels")

// ExplainJSON returns an error of encoding/json, or a clearer one if the text is nested too deeply.
func ExplainJSON(err error) error {
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok && strings.Contains(syntax.Error(), "exceeded max depth") {
		return errJSONTooDeep
	}
	return err
}

func typeError(text string) *Error {
	return &Error{Status: 400, Code: CodeSerialization, Message: text, CapitalM: true}
}

// InternalFailure returns the error for a failure inside Shardstream.
func InternalFailure() *Error { return &Error{Status: 500, Code: CodeInternalFailure} }

// ServiceUnavailable returns the error for a gateway that cannot serve now. SDKs retry.
func ServiceUnavailable() *Error { return &Error{Status: 503, Code: CodeServiceUnavailable} }

func InvalidArgument(message string) *Error { return Errorf(CodeInvalidArgument, "%s", message) }

func Validation(message string) *Error { return Errorf(CodeValidation, "%s", message) }

// UnrecognizedClient returns the error for an unknown access key or a wrong session token.
func UnrecognizedClient() *Error {
	return Errorf(CodeUnrecognizedClient, "The security token included in the request is invalid.")
}

// SignatureMismatch returns the error for a wrong signature.
func SignatureMismatch() *Error {
	return Errorf(CodeInvalidSignature, "The request signature we calculated does not match the signature you provided. Check your AWS Secret Access Key and signing method. Consult the service documentation for details.")
}

// StreamNotFound returns the error for a stream that does not exist. Puts to a stream in
// CREATING get it too.
func StreamNotFound(name, account string) *Error {
	return Errorf(CodeResourceNotFound, "Stream %s under account %s not found.", name, account)
}

// StreamState returns the error for a stream that is not ACTIVE as the call requires.
func StreamState(name, account, state string) *Error {
	return Errorf(CodeResourceInUse, "Stream %s under account %s not ACTIVE, instead in state %s", name, account, state)
}

// StreamExists returns the error for a CreateStream whose name is in use.
func StreamExists(name, account string) *Error {
	return Errorf(CodeResourceInUse, "Stream %s under account %s already exists.", name, account)
}

// ShardLimitExceeded returns the error for a request that exceeds the account's limit of
// shards.
func ShardLimitExceeded(account, region string, current, limit, additional int) *Error {
	return Errorf(CodeLimitExceeded, "This request would exceed the shard limit for the account %s in %s. Current shard count for the account: %d. Limit: %d. Number of additional shards that would have resulted from this request: %d. Refer to the AWS Service Limits page (http://docs.aws.amazon.com/general/latest/gr/aws_service_limits.html) for current limits and how to request higher limits.",
		account, region, current, limit, additional)
}

// StreamHasConsumers returns the error for a DeleteStream of a stream with consumers,
// without EnforceConsumerDeletion.
func StreamHasConsumers(name, account string) *Error {
	return Errorf(CodeResourceInUse, "DeleteStream can\u2019t delete %s:%s because there are consumers associated with this data stream. To delete %s anyway, set the EnforceConsumerDeletion parameter to true to force the deletion of all the consumers that are associated with it.",
		account, name, name)
}

// StreamIsProtected returns the error for a deletion of a protected stream, or for a shorter retention period.
// AWS has no such protection.
func StreamIsProtected(name, account string) *Error {
	return Errorf(CodeResourceInUse, "Stream %s under account %s is protected from deletion. An operator can remove the protection with: shardstream stream unprotect %s",
		name, account, name)
}

// AWS's retention errors omit "Stream" from the names of the two operations.

// RetentionTooShort returns the error for a period below the minimum.
func RetentionTooShort(hours int32) *Error {
	return Errorf(CodeInvalidArgument, "Minimum allowed retention period is %d hours. Requested retention period (%d hours) is too short.", stream.AWSRetentions.Min, hours)
}

// RetentionTooLong returns the error for a period above the maximum.
func RetentionTooLong(hours int32) *Error {
	return Errorf(CodeInvalidArgument, "Maximum allowed retention period is %d hours. Requested retention period (%d hours) is too long.", stream.AWSRetentions.Max, hours)
}

// RetentionBelowCurrent returns the error for an increase to less than the current
// period.
func RetentionBelowCurrent(name string, hours, current int32) *Error {
	return Errorf(CodeInvalidArgument, "Requested retention period (%d hours) for stream %s can not be shorter than existing retention period (%d hours). Use DecreaseRetentionPeriod API.", hours, name, current)
}

// RetentionAboveCurrent returns the error for a decrease to more than the current
// period.
func RetentionAboveCurrent(name string, hours, current int32) *Error {
	return Errorf(CodeInvalidArgument, "Requested retention period (%d hours) for stream %s can not be longer than existing retention period (%d hours). Use IncreaseRetentionPeriod API.", hours, name, current)
}

// ShardNotFound returns the error for an invalid shard id, or for a reshard of a shard that does not
// exist. An invalid id appears as sent, and a valid id in its full form.
func ShardNotFound(id, name, account string) *Error {
	return Errorf(CodeResourceNotFound, "Could not find shard %s in stream %s under account %s.", id, name, account)
}

// ShardDoesNotExist returns the error for a read from a shard or stream that does not
// exist.
func ShardDoesNotExist(shard, name, account string) *Error {
	return Errorf(CodeResourceNotFound, "Shard %s in stream %s under account %s does not exist", shard, name, account)
}

// StreamCreatedAtNotFound returns the error for a StreamCreationTimestamp that is not the stream's.
func StreamCreatedAtNotFound(name, account string, at Timestamp) *Error {
	return Errorf(CodeResourceNotFound, "Stream %s under account %s with creation time %s not found.", name, account, time.UnixMilli(int64(at)).UTC().Format(time.RFC3339Nano))
}

// TokenTogetherWith returns the error for a request with a NextToken and a member that
// the token already contains.
func TokenTogetherWith(member string) *Error {
	return Errorf(CodeInvalidArgument, "NextToken and %s cannot be provided together.", member)
}

func InvalidTagCharacters() *Error {
	return InvalidArgument("Some tags contain invalid characters. Valid characters: Unicode letters, digits, white space, _ . / = + - % @.")
}

const illegalTags = "because some tags contained illegal characters. The allowed characters are Unicode letters, white-spaces, '_',',','/','=','+','-','@'."

// IllegalTagsAdded returns the error for added tags that contain "%". AWS checks tags
// twice, and only the second check refuses "%".
func IllegalTagsAdded(name, account string) *Error {
	return Errorf(CodeInvalidArgument, "Failed to add tags to stream %s under account %s %s", name, account, illegalTags)
}

// IllegalTagsRemoved returns the error for removed tag keys that contain "%".
func IllegalTagsRemoved(name, account string) *Error {
	return Errorf(CodeInvalidArgument, "Failed to remove tags from stream %s under account %s %s", name, account, illegalTags)
}

// TooManyTags returns the error for more than 50 tags. AWS's text still has the previous
// limit, 10.
func TooManyTags(name, account string) *Error {
	return Errorf(CodeInvalidArgument, "Failed to add tags to stream %s under account %s because a given stream cannot have more than 10 tags associated with it.", name, account)
}

// ConsumerNotFound returns the error for a consumer that does not exist. consumer is its
// name or ARN.
func ConsumerNotFound(consumer, account string) *Error {
	return Errorf(CodeResourceNotFound, "Consumer %s, account %s not found.", consumer, account)
}

// ConsumerNotActive returns the error for a SubscribeToShard of a consumer that is not
// ACTIVE. created is the consumer's creation time in epoch seconds.
func ConsumerNotActive(consumer string, created int64, name, account string) *Error {
	return Errorf(CodeResourceInUse, "Consumer %s with creation timestamp %d under stream: %s , account %s is not in ACTIVE status.", consumer, created, name, account)
}

// PolicyNotJSON returns the error for a resource policy that is not JSON.
func PolicyNotJSON() *Error {
	return Errorf(CodeInvalidArgument, "Policy validation error: This policy contains invalid Json")
}

// CheckPolicySyntax returns an error unless a resource policy is JSON.
func CheckPolicySyntax(policy string) *Error {
	switch err := ExplainJSON(json.Unmarshal([]byte(policy), new(json.RawMessage))); err {
	case nil:
		return nil
	case errJSONTooDeep:
		return InvalidPolicy(err.Error())
	}
	return PolicyNotJSON()
}

// DryRunPassed returns the answer to a dry run that has passed all checks.
func DryRunPassed(op Op) *Error {
	return Errorf(CodeDryRun, "DryRunOperation validation succeeded while calling %s operation.: Request would have succeeded, but DryRun flag is set.", op)
}

// InvalidExplicitHashKey returns the error for a hash key of 2^128 or more. One such key
// makes the whole PutRecords fail.
func InvalidExplicitHashKey(key string) *Error {
	return Errorf(CodeInvalidArgument, "Invalid ExplicitHashKey. ExplicitHashKey must be in the range: [0, 2^128-1]. Specified value was %s", key)
}

// InvalidOrderingSequence returns the error for a SequenceNumberForOrdering that is
// invalid or in the future.
func InvalidOrderingSequence(number, name, account string) *Error {
	return Errorf(CodeInvalidArgument, "ExclusiveMinimumSequenceNumber %s used in PutRecord on stream %s under account %s is invalid.", number, name, account)
}

// ShardRateExceeded returns the error for a read or put that exceeds a shard's limits.
// The answer to a PutRecords has its code and message in the result of the record.
func ShardRateExceeded(shard, name, account string) *Error {
	return Errorf(CodeProvisionedThroughputExceeded, "Rate exceeded for shard %s in stream %s under account %s.", shard, name, account)
}

// RecordFailureMessage is the message for the code InternalFailure in the result of a
// record.
const RecordFailureMessage = "Internal service failure."

// IteratorTypeMismatch returns the error for a StartingSequenceNumber that is missing or unexpected
// for the iterator type.
func IteratorTypeMismatch(iteratorType string, hasNumber bool) *Error {
	has := "no"
	if hasNumber {
		has = "also a"
	}
	return Errorf(CodeInvalidArgument, "Must either specify (1) AT_SEQUENCE_NUMBER or AFTER_SEQUENCE_NUMBER and StartingSequenceNumber or (2) TRIM_HORIZON or LATEST and no StartingSequenceNumber. Request specified %s and %s StartingSequenceNumber.", iteratorType, has)
}

// TimestampRequired returns the error for AT_TIMESTAMP without a timestamp.
func TimestampRequired() *Error {
	return Errorf(CodeInvalidArgument, "Must specify timestampInMillis parameter for iterator of type AT_TIMESTAMP. Current request has no timestamp parameter.")
}

// TimestampInFuture returns the error for AT_TIMESTAMP with a time in the future.
func TimestampInFuture(at, now Timestamp) *Error {
	return Errorf(CodeInvalidArgument, "The timestampInMillis parameter cannot be greater than the currentTimestampInMillis. timestampInMillis: %d, currentTimestampInMillis: %d", at, now)
}

func InvalidStartingSequence(number, shard, name, account string) *Error {
	return Errorf(CodeInvalidArgument, "StartingSequenceNumber %s used in GetShardIterator on shard %s in stream %s under account %s is invalid.", number, shard, name, account)
}

// ForeignShardSequence returns the error for a sequence number of another shard. encoded
// is that shard's number, which can be negative.
func ForeignShardSequence(encoded int64, shard string) *Error {
	return Errorf(CodeInvalidArgument, "Invalid StartingSequenceNumber. It encodes shardId-%012d, while it was used in a call to a shard with %s", encoded, shard)
}

// ForeignStreamSequence returns the error for a sequence number of another stream, such as a deleted
// stream with the same name.
func ForeignStreamSequence(number, shard, name, account string) *Error {
	return Errorf(CodeInvalidArgument, "StartingSequenceNumber %s used in GetShardIterator on shard %s in stream %s under account %s is invalid because it did not come from this stream.", number, shard, name, account)
}

// SequenceAbovePromotion returns the error for a sequence number that a mirror's source has issued after the promotion,
// and that is above those of the shard's new records. safe is a number just before these records.
func SequenceAbovePromotion(number, shard, name, safe string) *Error {
	return Errorf(CodeInvalidArgument, "StartingSequenceNumber %s on shard %s in stream %s was issued by the stream's former source after the promotion. "+
		"Your library would drop all new records, because their numbers are lower. To continue at the first new record, set the checkpoint to %s.",
		number, shard, name, safe)
}

// TokenLifetime is how long iterators and page tokens are valid.
const TokenLifetime = 300 * time.Second

// ExpiredIterator returns the error for an iterator older than TokenLifetime.
func ExpiredIterator(created, now time.Time) *Error {
	const layout = "Mon Jan 02 15:04:05 UTC 2006"
	return Errorf(CodeExpiredIterator, "Iterator expired. The iterator was created at time %s while right now it is %s which is further in the future than the tolerated delay of %d milliseconds.",
		created.UTC().Format(layout), now.UTC().Format(layout), TokenLifetime.Milliseconds())
}
