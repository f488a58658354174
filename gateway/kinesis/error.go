package kinesis

import (
	"strconv"

	"shardstream/internal/loss"
)

// Error is an error as a client sees it. It does not contain the cause of an
// InternalFailure; the gateway logs that.
type Error struct {
	Status   int    // HTTP status
	Code     string // the exception's class; member "__type"
	Message  string // if empty, the body has no such member
	CapitalM bool   // the member is "Message" instead of "message"; type errors need this

	Loss *loss.Error // the losses that have stopped a call of the console's API
}

func (e *Error) Error() string {
	if e.Message == "" {
		return e.Code + " (" + strconv.Itoa(e.Status) + ")"
	}
	return e.Code + ": " + e.Message
}

// AppendBody appends the error as the body of an HTTP answer.
func (e *Error) AppendBody(dst []byte, f Format) []byte {
	key := "message"
	if e.CapitalM {
		key = "Message"
	}
	if f == CBOR {
		if e.Message == "" {
			dst = appendCBORHead(dst, cborMap, 1)
		} else {
			dst = appendCBORHead(dst, cborMap, 2)
		}
		dst = appendCBORString(appendCBORString(dst, "__type"), e.Code)
		if e.Message != "" {
			dst = appendCBORString(appendCBORString(dst, key), e.Message)
		}
		return dst
	}
	dst = appendJSONString(append(dst, `{"__type":`...), e.Code)
	if e.Message != "" {
		dst = append(append(append(dst, `,"`...), key...), `":`...)
		dst = appendJSONString(dst, e.Message)
	}
	return append(dst, '}')
}
