package load

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/internal/wait"
)

// changeEncryption stops and starts the stream's encryption every few seconds.
func (l *Load) changeEncryption(ctx context.Context) {
	rnd := rand.New(rand.NewPCG(l.cfg.Seed, 0xe4c))
	for n := 0; ; n++ {
		wait.For(ctx, time.Duration(1+rnd.IntN(5))*time.Second)
		if ctx.Err() != nil {
			return
		}
		err := l.encrypt(ctx, n, n%2 == 1)
		var busy *types.ResourceInUseException // the stream is being changed
		if !errors.As(err, &busy) && err != nil {
			l.readFailed(ctx, "a change of encryption", err)
		}
	}
}

func (l *Load) encrypt(ctx context.Context, gateway int, on bool) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	key := aws.String("alias/aws/kinesis")
	if on {
		_, err := l.client(gateway).StartStreamEncryption(ctx, &kinesis.StartStreamEncryptionInput{StreamName: &l.cfg.Stream, EncryptionType: types.EncryptionTypeKms, KeyId: key})
		return err
	}
	_, err := l.client(gateway).StopStreamEncryption(ctx, &kinesis.StopStreamEncryptionInput{StreamName: &l.cfg.Stream, EncryptionType: types.EncryptionTypeKms, KeyId: key})
	return err
}
