package source

import "context"

// maxListPages ends a listing that never does.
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
		case out.StreamNames == nil: // it would pass for an empty account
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

// FanOutConsumers lists the names of the stream's registered consumers.
func (s *Stream) FanOutConsumers(ctx context.Context) (names []string, _ error) {
	arn, err := s.findARN(ctx)
	if err != nil {
		return nil, err
	}
	consumers, err := s.listConsumers(ctx, arn)
	for _, c := range consumers {
		names = append(names, c.ConsumerName)
	}
	return names, err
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
		if out.Consumers == nil { // it would pass for an empty list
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

// HasPolicy reports whether the stream has a resource policy.
func (s *Stream) HasPolicy(ctx context.Context) (bool, error) {
	arn, err := s.findARN(ctx)
	if err != nil {
		return false, err
	}
	policy, err := s.policy(ctx, arn, "stream "+s.Name)
	return policy != "", err
}

// findARN asks the source, unless the mirror names the stream by its ARN.
func (s *Stream) findARN(ctx context.Context) (string, error) {
	if s.arn != "" {
		return s.arn, nil
	}
	var out struct{ StreamDescriptionSummary struct{ StreamARN string } }
	err := s.call(ctx, s.request("DescribeStreamSummary", map[string]any{}), &out)
	return out.StreamDescriptionSummary.StreamARN, err
}
