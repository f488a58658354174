package history

import (
	"math/big"
	"slices"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"
)

// Spread returns how many more hash keys the widest shard has than the narrowest.
func Spread(shards []types.Shard) *big.Int {
	var sizes []*big.Int
	for _, s := range shards {
		first, last := HashRange(s)
		sizes = append(sizes, last.Sub(last, first))
	}
	return new(big.Int).Sub(slices.MaxFunc(sizes, (*big.Int).Cmp), slices.MinFunc(sizes, (*big.Int).Cmp))
}
