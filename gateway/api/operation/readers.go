package operation

import (
	"time"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/cluster/reader"
	"shardstream/stream"
)

// This file connects readers to the permissions, quotas and usage of those for whom they read.

// Reader returns the reader with which a call reads a stream. A read above the tenant's quota fails with AWS's error.
func (c *Call) Reader(streamName string) reader.Reader {
	return reader.Reader{Service: c.readers, Account: &callAccount{call: c, stream: streamName}, Owner: c.Owner}
}

// WaitingReader is like Reader, but waits for the tenant's quota, as a subscription does.
func (c *Call) WaitingReader(streamName string) reader.Reader {
	return reader.Reader{Service: c.readers, Account: &callAccount{call: c, stream: streamName, waits: true}, Owner: c.Owner}
}

type callAccount struct {
	call   *Call
	stream string
	waits  bool
}

// Permit refuses nothing, because the call has been authorized. A long call repeats that with Reauthorize.
func (a *callAccount) Permit(leaders.Target) error { return nil }

func (a *callAccount) ReadLimit(bytes int) int { return a.call.Payer().ReadLimit(bytes) }

func (a *callAccount) Charge(bytes int) (int, time.Duration, error) {
	if a.waits {
		charged, delay := a.call.Payer().TakeRead(bytes)
		return charged, delay, nil
	}
	if refusal := a.call.Payer().ChargeRead(bytes); refusal != nil {
		return 0, 0, refusal
	}
	return bytes, 0, nil
}

func (a *callAccount) Count(bytes int) { a.call.count(audit.Read, a.stream, bytes) }

// Delivery describes a consumer that the gateway runs itself. It has no caller, so it reads with the permissions of its role,
// and the tenant that owns the stream pays.
type Delivery struct {
	Label string // KIND/NAME, for the audit log
	// Resource is the stream, or the part of it that the delivery is.
	Resource permission.ResourceRef
	// Role returns the ARN of the delivery's role, which a reload of the delivery roles can change.
	Role func() string
	// NoQuota means that the tenant's read quota neither counts nor slows the delivery.
	NoQuota bool
	// GetsFaults means that the faults which users inject into the stream affect the delivery's reads.
	GetsFaults bool
}

func (s *Service) DeliveryReader(d Delivery) reader.Reader {
	return reader.Reader{Service: s.readers, Account: &deliveryAccount{s, d}, Owner: reader.DeliveriesOwner}
}

type deliveryAccount struct {
	service *Service
	Delivery
}

func (a *deliveryAccount) streamName() string { return a.Resource.Stream.Name }

func (a *deliveryAccount) Permit(t leaders.Target) error {
	s := a.service
	conditions := permission.Conditions{Region: s.ConsoleRegion(), Now: s.Clock.Now()}
	if err := s.Permissions.CheckDelivery(a.Role, permission.Query{Resource: a.Resource, Conditions: conditions, Metadata: t.Metadata}); err != nil {
		return &reader.Failure{Why: stream.DeniedByPolicy, Err: err}
	}
	return nil
}

// ReadLimit does not shrink a delivery's pages, because Charge takes them in parts.
func (a *deliveryAccount) ReadLimit(bytes int) int { return bytes }

// Charge charges at most one second of the rate, so that the tenant's clients never wait for a large debt.
func (a *deliveryAccount) Charge(bytes int) (int, time.Duration, error) {
	if a.NoQuota {
		return bytes, 0, nil
	}
	owner := a.service.Quotas.ReaderOf(a.streamName())
	charged, delay := owner.TakeRead(owner.ReadLimit(bytes))
	return charged, delay, nil
}

func (a *deliveryAccount) Count(bytes int) {
	a.service.CountDelivery(a.Label, audit.Read, a.streamName(), bytes)
}
