package rounds

import (
	"context"

	"shardstream/gateway/delivery/channels/delivery"
	"shardstream/gateway/delivery/channels/fieldnames"
)

// unknownNames returns the names of unknown fields that the channel keeps after this round, or nil for no change.
func (a *attempt) unknownNames(ctx context.Context, result delivery.Result) []byte {
	if len(result.UnknownNames) == 0 {
		return nil
	}
	m := a.Metadata.Load()
	older, _ := fieldnames.Decode(ctx, a.Decrypt, m, a.stream, a.channel.UnknownNames) // their data key may be gone
	encoded, err := fieldnames.Encode(ctx, a.Encrypt, m, a.stream, fieldnames.Merge(result.UnknownNames, older))
	if err != nil {
		a.Log.Warn("can't store the names of the fields that a channel's schema lacks", "channel", a.channel.Name, "error", err)
	}
	return encoded
}
