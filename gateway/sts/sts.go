// Package sts serves GetCallerIdentity of the AWS Security Token Service. Clients call it to check
// their credentials, and to learn the account for ARNs.
package sts

import (
	"cmp"
	"fmt"

	"shardstream/gateway/awsquery"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/operation"
	"shardstream/gateway/transport"
	"shardstream/stream"
)

const (
	getCallerIdentity = "GetCallerIdentity"

	service = "sts"
	version = "2011-06-15"
)

// API returns the service.
func API() *operation.API {
	return &operation.API{
		Prefix: "sts:", Service: service, Operations: map[string]operation.Class{getCallerIdentity: operation.Control},
		Claims:    func(r *transport.Request) bool { return awsquery.IsFor(r, service, version) },
		Operation: operationOf,
		Serve:     serve,
		Reply: func(c *operation.Call, failure *kinesis.Error) transport.Reply {
			return awsquery.Reply(c.Request, "https://sts.amazonaws.com/doc/"+version+"/", getCallerIdentity, failure)
		},
	}
}

func operationOf(r *transport.Request) string { return awsquery.Peek(r.Body, "Action") }

// Behaviour: GetCallerIdentity needs a valid signature, but no rights.
func serve(c *operation.Call) *kinesis.Error {
	if operationOf(c.Request) != getCallerIdentity {
		return awsquery.InvalidAction("Shardstream serves only GetCallerIdentity of STS and issues no credentials. Give the client an access key instead of a role.")
	}
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	key, arn, account := c.Caller(m.Cluster.AccountId)
	arn = stream.InPartition(arn, stream.Partition(c.Region())) // Terraform takes the partition from here
	c.Out = fmt.Appendf(c.Out, "<GetCallerIdentityResult>%s%s%s</GetCallerIdentityResult>",
		awsquery.Element("Arn", arn), awsquery.Element("UserId", cmp.Or(key, account)), awsquery.Element("Account", account))
	return nil
}
