package leases

import (
	"net/http"

	"shardstream/gateway/api/operation"
	"shardstream/gateway/api/operation/faults"
	"shardstream/gateway/kinesis"
)

var injectedFailure = &kinesis.Error{Status: http.StatusInternalServerError, Code: kinesis.CodeInternalFailure, Message: "Internal server error"}

// injectedError returns the error with which a fault of one of the tables fails a call, or nil.
func injectedError(c *operation.Call, tables []string) *kinesis.Error {
	for _, name := range tables {
		if c.Config.Faults.OfTable(name).Strike(faults.LeaseErrors) != "" {
			return injectedFailure
		}
	}
	return nil
}
