package console

import (
	"shardstream/gateway/kinesis"
	"shardstream/gateway/operation"
	"shardstream/gateway/transport"
)

// securityFields are part of every answer.
var securityFields = []transport.Field{
	{Name: "Content-Security-Policy", Value: "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; " +
		"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"},
	{Name: "Cross-Origin-Resource-Policy", Value: "same-origin"},
	{Name: "Referrer-Policy", Value: "same-origin"},
	{Name: "X-Content-Type-Options", Value: "nosniff"},
}

type sessionAnswer struct {
	AccessKey    string `json:"accessKey"` // "" without authentication
	User         string `json:"user"`
	Account      string `json:"account"` // of the cluster
	Region       string `json:"region"`
	Version      string `json:"version"`
	Unrestricted bool   `json:"unrestricted"`
}

func (s *Console) getSession(c *operation.Call, _ Request) (any, *kinesis.Error) {
	account := c.Mirror.Load().Cluster.GetAccountId()
	key, user, _ := c.Caller(account)
	return sessionAnswer{AccessKey: key, User: user, Account: account, Region: c.Region(), Version: c.Config.Version, Unrestricted: c.IsUnrestricted()}, nil
}
