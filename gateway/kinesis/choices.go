package kinesis

import "fmt"

// This file collects our choices where AWS's behaviour is unknown. Correct them when you learn more.

// Bodies:
//
//   - JSON must follow RFC 8259. Invalid UTF-8, an unpaired surrogate, text after the
//     object, and nesting deeper than maxDepth make a body malformed. Only the error for
//     the nesting has a message.
//   - A null in a list counts as a structure without members, or as an empty string. A
//     null in a map removes its key.
//   - If two members have a wrong type, the error is about the first in the body.
//   - The length of a string is its number of characters (code points).
//   - In CBOR, map keys must be text, a blob must be a byte string, a string must be
//     text, and a time must be a tagged integer.
//   - Decode keeps only the first maxElements elements of a list or map, and Validate
//     matches no pattern against more than 64 KiB. Such values are too long anyway.
//   - If the order of violations is unknown, they have the order of the model's members.
//     The entries of a map in an error text are sorted by key.

// Subscriptions:
//
//   - If a consumer subscribes again within five seconds, the error comes as an event of the stream,
//     as recorded from AWS. If the consumer calls too often, the error is the HTTP answer, because
//     the model has no such exception for events.
//   - A consumer may make two calls at once before the rate limit counts, so that the
//     second call gets the error about the first subscription.
//   - When another subscription takes over, the previous subscription gets the same ResourceInUse.
//   - The first event comes at once. If there are no records, an event without records
//     comes after four seconds. The last event of a closed shard has no records.
//   - An event has up to 1 MiB of data and keys, or a single record.

// classOfBytes and classOfTimes are the classes that type errors name for CBOR's byte
// strings and times.
const (
	classOfBytes = "java.nio.HeapByteBuffer"
	classOfTimes = "java.util.Date"
)

// NoStreamAddress returns the error for a call that names no stream. member is "streamARN" if the operation has no
// StreamName. Otherwise it is "streamName", as in the time when StreamName was required.
func NoStreamAddress(member string) *Error {
	return Errorf(CodeValidation, "1 validation error detected: Value null at '%s' failed to satisfy constraint: Member must not be null", member)
}

// ForeignARN returns the error for an ARN that does not parse as a Kinesis stream or consumer.
func ForeignARN(arn string) *Error {
	return Errorf(CodeInvalidArgument, "The ARN %s does not name a resource of this account and region.", arn)
}

// ExpiredNextToken returns the error for a page token older than TokenLifetime.
func ExpiredNextToken() *Error {
	return Errorf(CodeExpiredNextToken, "The specified NextToken has expired.")
}

// InvalidNextToken returns the error for a page token that no gateway of this cluster
// made.
func InvalidNextToken() *Error { return Errorf(CodeInvalidArgument, "Invalid NextToken.") }

// IteratorOfEarlierStream returns the error for an iterator of a deleted stream whose name another
// stream has now.
func IteratorOfEarlierStream(name, account string) *Error {
	return Errorf(CodeInvalidArgument, "The ShardIterator is invalid because it came from an earlier stream %s under account %s, which was deleted.", name, account)
}

// ReservedTag returns the error for a new tag whose key begins with "aws:".
func ReservedTag(key string) *Error {
	return Errorf(CodeInvalidArgument, "The tag key %s is invalid because the prefix aws: is reserved.", key)
}

// FilterMemberRequired returns the error for a ShardFilter that lacks a member that its
// type needs.
func FilterMemberRequired(filterType, member string) *Error {
	return Errorf(CodeInvalidArgument, "%s is a required parameter for ShardFilter type %s.", member, filterType)
}

// FilterMemberNotExpected returns the error for a ShardFilter with a member that its type
// does not allow.
func FilterMemberNotExpected(filterType, member string) *Error {
	return Errorf(CodeInvalidArgument, "%s is not expected for ShardFilter type %s.", member, filterType)
}

// TooManyCreating returns the error for a CreateStream while too many streams are in
// CREATING.
func TooManyCreating(account string, limit int) *Error {
	return Errorf(CodeLimitExceeded, "Limit of %d streams in CREATING state exceeded for account %s.", limit, account)
}

// TooManyOnDemand returns the error for more on-demand streams than the account may have.
func TooManyOnDemand(account string, limit int) *Error {
	return Errorf(CodeLimitExceeded, "Limit of %d on-demand streams exceeded for account %s.", limit, account)
}

// TooManyModeUpdates returns the error for a third UpdateStreamMode in 24 hours.
func TooManyModeUpdates(name, account string) *Error {
	return Errorf(CodeLimitExceeded, "Stream %s under account %s can switch its mode only 2 times in 24 hours.", name, account)
}

// TooManyShardCountUpdates returns the error for an eleventh UpdateShardCount in 24
// hours.
func TooManyShardCountUpdates(name, account string) *Error {
	return Errorf(CodeLimitExceeded, "Stream %s under account %s can be scaled only 10 times in 24 hours.", name, account)
}

// ShardNotDivisible returns the error for an UpdateShardCount that would split a shard
// with too few hash keys.
func ShardNotDivisible(shard, name, account string) *Error {
	return Errorf(CodeInvalidArgument, "Shard %s in stream %s under account %s has too few hash keys to be split.", shard, name, account)
}

// TooManyEncryptionChanges returns the error for a 26th start or stop of encryption in 24
// hours.
func TooManyEncryptionChanges(name, account string) *Error {
	return Errorf(CodeLimitExceeded, "Stream %s under account %s can start or stop encryption only 25 times in 24 hours.", name, account)
}

// TooManyConsumers returns the error for a RegisterStreamConsumer above the stream's
// limit.
func TooManyConsumers(name, account string, limit int) *Error {
	return Errorf(CodeLimitExceeded, "Limit of %d consumers exceeded for stream %s under account %s.", limit, name, account)
}

// TooManyCreatingConsumers returns the error for a RegisterStreamConsumer while too many
// consumers are in CREATING.
func TooManyCreatingConsumers(name, account string, limit int) *Error {
	return Errorf(CodeLimitExceeded, "Limit of %d consumers in CREATING state exceeded for stream %s under account %s.", limit, name, account)
}

// NoConsumerAddress returns the error for a call that has neither ConsumerARN nor both
// StreamARN and ConsumerName.
func NoConsumerAddress() *Error {
	return Errorf(CodeInvalidArgument, "Either ConsumerARN or both StreamARN and ConsumerName should be provided.")
}

// ConsumerAddressConflict returns the error for a ConsumerARN that does not match the
// StreamARN and ConsumerName of the same call.
func ConsumerAddressConflict(arn string) *Error {
	return Errorf(CodeInvalidArgument, "ConsumerARN %s does not match the given StreamARN and ConsumerName.", arn)
}

// SubscribeRateExceeded returns the error for more than one SubscribeToShard a second by a
// consumer for the same shard.
func SubscribeRateExceeded(consumer, shard, name, account string) *Error {
	return Errorf(CodeLimitExceeded, "Rate exceeded for consumer %s of shard %s in stream %s under account %s.", consumer, shard, name, account)
}

// TooManySubscriptions returns the error of a gateway that has reached its limit of subscriptions, or an access key's share of it.
func TooManySubscriptions(limit int64) *Error {
	e := ServiceUnavailable()
	e.Message = fmt.Sprintf("This gateway serves at most %d subscriptions, and at most three quarters of them for one access key. "+
		"An operator can raise the gateway's memory limit, or add a gateway.", limit)
	return e
}

// WarmThroughputRefused returns the error for warm throughput on a stream that cannot have
// it.
func WarmThroughputRefused(name, account string) *Error {
	return Errorf(CodeValidation, "Warm throughput is not available for stream %s under account %s.", name, account)
}

// WarmThroughputTooHigh returns the error for more warm throughput than a stream can have.
func WarmThroughputTooHigh(mibps, limit uint32) *Error {
	return Errorf(CodeValidation, "Warm throughput of %d MiB/s exceeds the maximum of %d MiB/s.", mibps, limit)
}

// RecordTooLarge returns the error for a record whose data exceeds the stream's maximum. index
// counts from 0. AWS's text is known only for a PutRecords with the default maximum.
func RecordTooLarge(op Op, index, limit int) *Error {
	path := "data"
	if op == PutRecords {
		path = fmt.Sprintf("records.%d.member.data", index+1)
	}
	var vs violations
	vs.add("", path, atMost("length", int64(limit)))
	return vs.failure()
}

// MaxRequestSize is the largest size of the data and partition keys of a PutRecords, in
// bytes.
const MaxRequestSize = 10 << 20

// RequestTooLarge returns the error for a PutRecords above MaxRequestSize. It is AWS's text
// for the previous limit, with the current number.
func RequestTooLarge() *Error {
	return Errorf(CodeInvalidArgument, "Records size exceeds 10 MB limit")
}

// EncryptionTypeRefused returns the error for starting or stopping encryption with a type other than
// KMS.
func EncryptionTypeRefused(encryptionType string) *Error {
	return Errorf(CodeInvalidArgument, "EncryptionType %s is not valid for this operation.", encryptionType)
}

// MaxPolicySize is the largest size of a resource policy in bytes.
const MaxPolicySize = 20 << 10

// PolicyTooLarge returns the error for a resource policy above MaxPolicySize.
func PolicyTooLarge(size int) *Error {
	return InvalidPolicy(fmt.Sprintf("it has %d bytes and must not have more than %d", size, MaxPolicySize))
}

// InvalidPolicy returns the error for an invalid resource policy.
func InvalidPolicy(why string) *Error {
	return Errorf(CodeInvalidArgument, "The resource policy is not valid: %s.", why)
}
