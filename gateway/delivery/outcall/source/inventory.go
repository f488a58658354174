package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"shardstream/admin/lag"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/delivery/outcall"
	"shardstream/internal/foreign"
	"shardstream/stream"
)

// Inventory lists the consumers of a stream that the caller may see. It is the response of the console's
// route GET streams/NAME/inventory.
type Inventory struct {
	CreatedMs int64  `json:"createdMs"`          // of the stream
	MirrorID  string `json:"mirrorId,omitempty"` // set if the stream is a mirror itself
	MaxBytes  int64  `json:"maxBytes,omitempty"` // the stream's size limit
	// WithinLimit means that the size limit, if there is one, did not cause the stream's last trim.
	WithinLimit bool `json:"withinLimit,omitempty"`
	// RecoveryAgeMs is the time since the last recovery or restore of a shard, which may use sequence numbers again.
	RecoveryAgeMs *int64 `json:"recoveryAgeMs,omitempty"`
	// Stalled means that the stream is a mirror that does not keep up with the original stream.
	Stalled bool `json:"stalled,omitempty"`
	// ConsumersStopped means that a fence has stopped the mappings, queues and channels.
	ConsumersStopped bool `json:"consumersStopped,omitempty"`

	Deliveries      []Delivery `json:"deliveries"`
	FanOutConsumers []string   `json:"fanOutConsumers"`
	LeaseTables     []string   `json:"leaseTables"`
	// AmbiguousTables lists the lease tables whose checkpoints fit both this stream and another one.
	AmbiguousTables []string `json:"ambiguousTables,omitempty"`
	HasPolicy       bool     `json:"hasPolicy"`

	// Hidden lists the kinds of which the caller may not see every item. It does not depend on which items exist.
	Hidden []string `json:"hidden"`
	// Unreadable lists the kinds whose list may be incomplete because of a failure.
	Unreadable []string `json:"unreadable,omitempty"`

	// UnassignedTables lists the cluster's lease tables that have items, but belong to no known stream.
	UnassignedTables []string        `json:"unassignedTables,omitempty"`
	Definitions      *definition.Set `json:"definitions,omitempty"`
}

// CheckSourceOf returns an error unless the inventory describes the stream that a mirror has copied.
func (i Inventory) CheckSourceOf(mirrorID string, createdMs int64) error {
	switch {
	case i.CreatedMs/1000 != createdMs/1000:
		return errors.New("the source is a new stream with the same name")
	case i.MirrorID == mirrorID:
		return errors.New("the role's endpoint leads to this mirror itself")
	}
	return nil
}

// Delivery is a mapping, a queue or a channel. Kind and Name are those of metadata.Delivery.
type Delivery struct {
	Kind    string `json:"kind"`
	Name    string `json:"name"`
	Standby bool   `json:"standby,omitempty"`
	// Finishing means that the consumer is stopped, but a running delivery can still move its positions.
	Finishing bool `json:"finishing,omitempty"`
	// Positions has an entry for each shard that has not expired.
	Positions []ShardPosition `json:"positions"`
	// OutOfOrder is nil if it is unknown.
	OutOfOrder *lag.OutOfOrder `json:"outOfOrder,omitempty"`
	Paused     bool            `json:"paused,omitempty"`
}

// ShardPosition is the position of a consumer in one shard.
type ShardPosition struct {
	Shard uint32 `json:"shard"`
	// After is a sequence number after which the consumer's first unfinished record comes. It is empty if Unknown is set.
	After   string `json:"after,omitempty"`
	Unknown bool   `json:"unknown,omitempty"`
}

var (
	// ErrNoInventory means that the source is AWS or another service, or does not serve the console API.
	ErrNoInventory = errors.New("the source does not report its consumers")
	// ErrInventoryDenied means that the source has the console's API, and refuses the role's key.
	ErrInventoryDenied = errors.New("the source denies the list of its consumers: check the role's key and its permission " +
		"DescribeStreamSummary, or the flag --console-host of a source without authentication")
)

// Inventory asks a Shardstream source for the stream's consumers. It makes no call to AWS.
func (s *Stream) Inventory(ctx context.Context) (Inventory, error) { return s.inventory(ctx, "") }

func (s *Stream) inventory(ctx context.Context, query string) (inventory Inventory, _ error) {
	if s.IsAWS() {
		return Inventory{}, ErrNoInventory
	}
	r := request{api: kinesisAPI, about: "stream " + s.Name, route: "streams/" + s.Name + "/inventory" + query}
	err := s.callWith(ctx, r, func(body []byte) error {
		if json.Unmarshal(body, &inventory) != nil || inventory.CreatedMs == 0 {
			inventory = Inventory{}
			return ErrNoInventory
		}
		return nil
	})
	return inventory, err
}

// IsAWS reports whether the endpoint belongs to AWS.
func (s *Server) IsAWS() bool {
	parsed, err := url.Parse(outcall.Server(s.URL, kinesisAPI.service, s.Region))
	return err == nil && stream.IsAWSHost(parsed.Hostname())
}

// inventoryRefusal distinguishes a source without the route from a failure.
func inventoryRefusal(about string, status int, body []byte) error {
	var refusal struct{ Code, Message string }
	_ = json.Unmarshal(body, &refusal) // other services and proxies send other bodies
	isServerError := status >= http.StatusInternalServerError && status != http.StatusNotImplemented
	isTemporary := status == http.StatusTooManyRequests || isServerError
	switch {
	case refusal.Code == "" && isTemporary:
		return &Error{Text: fmt.Sprintf("the source responds to the request for its consumers with status %d", status), transient: outcall.IsTransient(status, "")}
	case refusal.Code == "" || refusal.Code == "UnknownRoute":
		return ErrNoInventory
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return ErrInventoryDenied
	}
	return &Error{
		Text:      fmt.Sprintf("the source does not list the consumers of the %s: %v", about, foreign.Code(refusal.Code)),
		Quote:     outcall.Quote(refusal.Code, refusal.Message),
		transient: outcall.IsTransient(status, ""),
	}
}
