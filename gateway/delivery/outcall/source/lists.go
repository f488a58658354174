package source

import (
	"context"
	"slices"

	"shardstream/admin/mirrorcheck"
)

// maxListPages bounds a listing, in case a faulty server never stops returning tokens.
const maxListPages = 1000

// StreamNames lists the server's streams.
func (s *Server) StreamNames(ctx context.Context) (names []string, _ error) {
	r := request{api: kinesisAPI, op: "ListStreams", about: "account", in: map[string]any{}}
	for range maxListPages {
		var out struct {
			StreamNames    []string
			HasMoreStreams bool
			NextToken      string
		}
		if err := s.call(ctx, r, &out); err != nil {
			return nil, err
		}
		names = append(names, out.StreamNames...)
		switch {
		case out.StreamNames == nil: // a response without the field must not count as an empty account
			return nil, r.misfit()
		case !out.HasMoreStreams:
			return names, nil
		case out.NextToken != "":
			r.in = map[string]any{"NextToken": out.NextToken}
		case len(out.StreamNames) == 0:
			return nil, r.misfit()
		default: // older servers have no tokens
			r.in = map[string]any{"ExclusiveStartStreamName": names[len(names)-1]}
		}
	}
	return nil, r.misfit()
}

// PublicInventory returns what the Kinesis API tells about the stream: its fan-out consumers, and whether it has a policy.
// The other kinds are hidden, and so is a kind whose call fails.
func (s *Stream) PublicInventory(ctx context.Context) Inventory {
	inventory := Inventory{Hidden: mirrorcheck.MissingKinds()}
	described, err := s.Describe(ctx)
	if err != nil {
		return inventory
	}
	consumers, consumersErr := s.listConsumers(ctx, described.ARN)
	for _, c := range consumers {
		inventory.FanOutConsumers = append(inventory.FanOutConsumers, c.ConsumerName)
	}
	policy, policyErr := s.policy(ctx, described.ARN, "stream "+s.Name)
	inventory.HasPolicy = policy != ""
	inventory.Hidden = slices.DeleteFunc(inventory.Hidden, func(kind string) bool {
		return (kind == mirrorcheck.MissingFanOut && consumersErr == nil) || (kind == mirrorcheck.MissingPolicy && policyErr == nil)
	})
	return inventory
}

type listedConsumer struct{ ConsumerName, ConsumerARN, ConsumerStatus string }

func (s *Stream) listConsumers(ctx context.Context, arn string) (consumers []listedConsumer, _ error) {
	r := request{api: kinesisAPI, op: "ListStreamConsumers", about: "stream " + s.Name, in: map[string]any{"StreamARN": arn}}
	for range maxListPages {
		var out struct {
			Consumers []listedConsumer
			NextToken string
		}
		if err := s.call(ctx, r, &out); err != nil {
			return nil, err
		}
		if out.Consumers == nil { // a response without the field must not count as an empty list
			return nil, r.misfit()
		}
		for _, c := range out.Consumers {
			if c.ConsumerStatus != "DELETING" {
				consumers = append(consumers, c)
			}
		}
		if out.NextToken == "" {
			return consumers, nil
		}
		r.in = map[string]any{"StreamARN": arn, "NextToken": out.NextToken}
	}
	return nil, r.misfit()
}
