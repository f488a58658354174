package use

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/input"
	"shardstream/cmd/internal/sdk"
)

func TestLineThatASignalHasCutIsNoRecord(t *testing.T) {
	for _, c := range []struct {
		signalAfter time.Duration
		want        []string
		err         error
	}{
		{time.Millisecond, []string{"whole"}, sdk.ErrInterrupted},
		{time.Hour, []string{"whole", "last"}, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.signalAfter)
			defer cancel()
			in, err := new(PutCmd).reader(&cli.Env{Ctx: ctx, Stdin: strings.NewReader("whole\nlast")})
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			err = in.Read(func(r input.Record) bool {
				got = append(got, string(r.Data))
				return true
			})
			if !slices.Equal(got, c.want) || !errors.Is(err, c.err) {
				t.Errorf("a signal after %v: got %q and %v", c.signalAfter, got, err)
			}
		})
	}
}
