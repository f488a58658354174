package mappings

import (
	"testing"

	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

func TestNewOperatorsWaitForTheUpdate(t *testing.T) {
	for pattern, isNew := range map[string]bool{`{"data":{"a":[{"wildcard":"x*"}]}}`: true, `{"data":{"a.b":[1]}}`: false} {
		for level, isOld := range map[uint32]bool{metadata.FeatureVerdicts - 1: true, metadata.FeatureVerdicts: false} {
			f := found{view: &metadata.View{}, Mapping: &pb.Mapping{Settings: &pb.MappingSettings{Filters: []string{pattern}}}}
			f.view.Brokers = []*pb.Broker{{FeatureLevel: metadata.FeatureVerdicts}, {FeatureLevel: level}}
			if failure := checkFilters(f); (failure != nil) != (isNew && isOld) {
				t.Errorf("%s at level %d: got %v", pattern, level, failure)
			}
		}
	}
}
